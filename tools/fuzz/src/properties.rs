//! Properties files, and the validation of the settings in them.

use broker::config::{BrokerConfig, properties};
use controller::ConfigCatalogue;

const NODE: &str = "node.id=1
process.roles=broker,controller
listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://[::1]:9093
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:9093
";

pub(crate) fn run(input: &[u8]) {
    let Ok(mut settings) = properties::parse(&String::from_utf8_lossy(input)) else { return };
    // Validating these would resolve arbitrary host names and read arbitrary files.
    settings.retain(|key, _| !key.ends_with(".overrides") && !key.ends_with(".location"));
    if let Err(errors) = BrokerConfig::from_settings(&settings) {
        assert!(!errors.to_string().is_empty());
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let syntax =
        "# comment\r\n! comment\na\\ b : \\u00e9\\ud83e\\udd80\\t\\\n  continued\nkey value";
    let mut seeds = vec![syntax.as_bytes().to_vec()];
    for def in ConfigCatalogue::broker().iter() {
        let value = def.default_text().unwrap_or("1");
        seeds.push(format!("{NODE}{}={value}\n", def.name).into_bytes());
    }
    seeds
}
