//! franz-go's own share group tests, unmodified, in the version that `examples/go` requires.

use std::process::Command;

use anyhow::Result;
use testkit::client::group::GroupClient;

use crate::support::process::stdout_of;
use crate::support::{TIMEOUT, cluster, env_var, permit, workspace_root};

const TESTS: [&str; 3] =
    ["TestShareGroupETL", "TestShareGroupAckOnClose", "TestShareGroupOffsetsAdmin"];

#[test]
#[ignore = "needs Go"]
fn share_group_tests_pass() -> Result<()> {
    let _permit = permit::exclusive();
    let cluster = cluster().set("offsets.topic.num.partitions", 1).start()?;
    // franz-go does not retry AlterShareGroupOffsets, so the group coordinator must be loaded.
    GroupClient::new(&cluster.bootstrap(), "first").committed("none", 0, TIMEOUT)?;
    // The default of 500,000 records is too many for a debug build on a busy machine.
    let records = env_var("KGO_TEST_RECORDS").unwrap_or_else(|| "50000".into());
    let mut go = Command::new("go");
    go.current_dir(workspace_root().join("examples/go"))
        .args(["test", "-v", "-count", "1", "-run", &format!("^({})$", TESTS.join("|"))])
        .arg("github.com/twmb/franz-go/pkg/kgo")
        .env("KGO_SEEDS", cluster.bootstrap())
        .env("KGO_TEST_RECORDS", records)
        .env("KGO_LOG_LEVEL", "none");
    let output = stdout_of(&mut go);
    // The tests skip themselves, successfully, if the broker lacks the share APIs.
    for test in TESTS {
        assert!(output.contains(&format!("--- PASS: {test} ")), "{test} did not run:\n{output}");
    }
    println!("{output}");
    Ok(())
}
