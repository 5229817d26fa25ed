//! Runs every scenario that a real cluster supports, and validates its client history.

use anyhow::{Result, ensure};
use testkit::backend::RealBackend;
use testkit::history::{Recorder, check};

use crate::support::{cluster, permit};

/// Defines one test per scenario. Its name is the scenario's in lower case, with `_` for `-`.
macro_rules! scenario_tests {
    ($($name:ident)*) => {
        const TESTED: &[&str] = &[$(stringify!($name)),*];
        $(
            #[test]
            fn $name() -> Result<()> {
                run(stringify!($name))
            }
        )*
    };
}

scenario_tests! {
    c01 c02_again c03 c03_alone c04 c05 c06 c06_standing c06_unclean c07 c08 cut e01 e02 e03 e04
    f04 f07 h01 h02 h03 h04 h05 h06 h07 h09 h12 i01 i02 i02_failover k01 k02 p05 q02 q03 q04 s01
    s04 t01 t02 t03 t04 t05 t08 t09 t10 t11 x01 x03 x05
}

#[test]
fn every_supported_scenario_has_a_test() {
    let missing: Vec<String> = scenarios::list()
        .iter()
        .filter(|scenario| scenarios::unsupported_on_real(scenario).is_none())
        .map(|scenario| scenario.name.to_lowercase().replace('-', "_"))
        .filter(|name| !TESTED.contains(&name.as_str()))
        .collect();
    assert!(missing.is_empty(), "add {missing:?} to `scenario_tests!`");
}

fn run(test_name: &str) -> Result<()> {
    let scenario = scenarios::find(&test_name.replace('_', "-"))?;
    let _permit = permit::shared();
    let mut backend = RealBackend::start_with(scenario.needs, cluster())?;
    let history = Recorder::new();
    backend.record_history(history.clone());
    scenarios::run(scenario, &mut backend, &mut |line| println!("{line}"))?;
    let report = check(&history.operations());
    let violations: Vec<String> = report.broken.iter().map(ToString::to_string).collect();
    ensure!(violations.is_empty(), "invalid history: {}", violations.join("; "));
    Ok(())
}
