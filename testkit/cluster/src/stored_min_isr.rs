//! Applies `min.insync.replicas` to a cluster that is started on existing data.
//!
//! With eligible leader replicas, a controller copies the setting into the metadata log when the cluster
//! is formed. That cluster-wide value overrides the nodes' configuration from then on.

use anyhow::{Context, Result, ensure};
use protocol::ErrorCode;
use protocol::internal::describe_configs_request;
use testkit_client::{Client, set_config_request};
use testkit_model::internal::MIN_ISR_KEY;

use crate::Cluster;

const BROKER_RESOURCE: i8 = 4;

impl Cluster {
    /// Changes the stored value to the one in the spec's settings, or raises it to the default if the
    /// cluster has just grown large enough for that. Any other stored value may be the user's, and stays.
    pub(crate) fn update_stored_min_isr(&mut self) -> Result<()> {
        let (spec, stored_brokers) = (&self.plan.spec, self.plan.stored_brokers);
        let chosen = spec.settings.get(MIN_ISR_KEY).map(|text| text.trim().parse::<i32>());
        let has_grown = spec.default_min_isr(stored_brokers).is_none();
        let wanted = match (&chosen, spec.default_min_isr(self.plan.brokers().count())) {
            _ if stored_brokers == 0 => return Ok(()),
            (Some(Ok(value)), _) => *value,
            (None, Some(default)) if has_grown => default,
            _ => return Ok(()),
        };
        let is_outdated = |stored: i32| stored < wanted || (chosen.is_some() && stored > wanted);
        let timeout = spec.timeout;
        let brokers =
            Vec::from_iter(self.plan.brokers().map(|node| self.plan.super_user_access(node)));
        self.wait_for(&format!("the cluster-wide {MIN_ISR_KEY} to be {wanted}"), |_| {
            for (address, security) in &brokers {
                let mut client = Client::connect_with(address, timeout, security)?.internal();
                if let Some(stored) = stored_value(&mut client)?.filter(|old| is_outdated(*old)) {
                    let request =
                        set_config_request(BROKER_RESOURCE, "", MIN_ISR_KEY, &wanted.to_string());
                    let result = client.call(1, request)?.responses.pop().context("no result")?;
                    let error = result.error_message.map(|message| format!(" ({message})"));
                    return Ok(Err(format!("{address} has {stored}{}", error.unwrap_or_default())));
                }
            }
            Ok(Ok(()))
        })
    }
}

/// The cluster-wide value in a broker's metadata, if there is one.
fn stored_value(client: &mut Client) -> Result<Option<i32>> {
    let request = describe_configs_request(BROKER_RESOURCE, [""], Some(&[MIN_ISR_KEY]));
    let result = client.call(4, request)?.results.pop().context("no result")?;
    ensure!(
        result.error_code == ErrorCode::None.code(),
        "DescribeConfigs failed: {}",
        result.error_message.unwrap_or_default()
    );
    let stored = result.configs.into_iter().find(|config| config.name == MIN_ISR_KEY);
    Ok(stored.and_then(|config| config.value?.trim().parse().ok()))
}
