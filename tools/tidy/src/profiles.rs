//! The build profiles.

use crate::{assert_none, read};

/// Cargo would otherwise leave a crate at the level that the release profile gives it.
#[test]
fn the_distribution_profile_optimizes_every_crate_fully() {
    let manifest = read("Cargo.toml");
    let levels = |profile: &str| -> Vec<(&str, &str)> {
        let (_, table) = manifest.split_once(&format!("[profile.{profile}.package]")).unwrap();
        let lines = table.lines().take_while(|line| !line.starts_with('['));
        lines.filter_map(|line| line.split_once(".opt-level = ")).collect()
    };
    let (release, distribution) = (levels("release"), levels("distribution"));
    assert!(!release.is_empty());
    let inherited = release.iter().filter(|(name, _)| !distribution.contains(&(name, "3")));
    let problems = inherited.map(|(name, _)| format!("distribution lacks {name}.opt-level = 3"));
    assert_none(&Vec::from_iter(problems));
}
