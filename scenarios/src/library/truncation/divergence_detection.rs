//! T05 (KIP-320): a fetch carries the epoch of the last fetched record. If the leader does not have
//! that epoch, or it ends before the fetch offset, the response carries the diverging epoch and its
//! end offset.
//!
//! The single replica is restarted twice. Each restart adds two epochs: one without a leader and
//! one for the re-election.

use anyhow::Result;
use testkit::backend::{CONSUMER, ErrorCode, FetchParams};

use crate::runner::Runner;
use crate::{DEFAULTS, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "T05",
    rules: &["T05", "E03", "F02"],
    title: "the leader detects divergence from the fetch offset and last fetched epoch",
    replicas: &[3],
    script,
    ..DEFAULTS
};

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(3)?;
    runner.write(1, "a", 2)?;
    for name in ["b", "c"] {
        runner.fail_over(3, 3)?;
        runner.write(1, name, 3)?;
    }
    let epoch = runner.partition()?.leader_epoch;
    runner.assert_eq("the log is e0[0,2) e2[2,5) e4[5,8)", &epoch, &4)?;
    for (last_epoch, offset, diverging) in [
        (0, 2, None),
        (2, 5, None),
        (4, 8, None),
        (1, 3, Some((0, 2))),
        (0, 4, Some((0, 2))),
        (3, 6, Some((2, 5))),
        (2, 7, Some((2, 5))),
        (4, 9, Some((4, 8))),
    ] {
        let params = FetchParams { offset, last_epoch, current_epoch: epoch, ..CONSUMER };
        let actual = runner.fetch(3, params)?;
        let actual = (actual.error_code, actual.diverging);
        runner.assert_eq(
            "divergence is reported only if the position is not in the leader's log",
            &actual,
            &(0, diverging),
        )?;
    }
    let above = FetchParams { offset: 5, last_epoch: 11, current_epoch: epoch, ..CONSUMER };
    let actual = runner.fetch(3, above)?;
    runner.assert_error(
        "a last fetched epoch beyond the leader's is out of range",
        actual.error_code,
        ErrorCode::OffsetOutOfRange,
    )?;
    Ok(())
}
