//! Bounds the size of a DescribeConfigs response. Any group name has configs, and any resource can
//! be repeated with another key list, so dropping duplicates is not enough.

use protocol::budget::DEFAULT_BUDGET_BYTES;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult as Config;

use super::{Rejection, invalid};

/// Estimated memory per config and per synonym, without their text.
const CONFIG_BYTES: usize = 224;
const SYNONYM_BYTES: usize = 128;
/// Charged for every config that is resolved, even if it is not selected, to bound CPU time too.
const RESOLVE_BYTES: usize = 32;

/// The estimated memory of the response so far.
#[derive(Default)]
pub(super) struct ResponseBudget {
    spent_bytes: usize,
}

impl ResponseBudget {
    /// Returns the requested configs among those from `describe`, unless the response is full.
    pub(super) fn select(
        &mut self,
        resource: &DescribeConfigsResource,
        describe: impl FnOnce() -> Result<Vec<Config>, Rejection>,
    ) -> Result<Vec<Config>, Rejection> {
        if self.spent_bytes > DEFAULT_BUDGET_BYTES {
            return Err(invalid("the response is too large; describe fewer resources".to_owned()));
        }
        let mut configs = describe()?;
        self.spent_bytes += configs.len() * RESOLVE_BYTES;
        if let Some(keys) = resource.configuration_keys.as_ref().filter(|keys| !keys.is_empty()) {
            configs.retain(|config| keys.contains(&config.name));
        }
        configs.shrink_to_fit();
        self.spent_bytes += configs.iter().map(cost_bytes).sum::<usize>();
        Ok(configs)
    }
}

/// Text counts twice: in the response and in its encoding.
fn cost_bytes(config: &Config) -> usize {
    let text = |name: &str, value: &Option<String>| {
        2 * (name.len() + value.as_ref().map_or(0, String::len))
    };
    let synonyms =
        config.synonyms.iter().map(|synonym| SYNONYM_BYTES + text(&synonym.name, &synonym.value));
    CONFIG_BYTES
        + text(&config.name, &config.value)
        + text("", &config.documentation)
        + synonyms.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_are_rejected_once_the_response_is_full() {
        let mut budget = ResponseBudget::default();
        let large = || Ok(vec![Config { value: Some("v".repeat(1 << 20)), ..Config::default() }]);
        let resource = DescribeConfigsResource::default();
        let described = (0..200).filter(|_| budget.select(&resource, large).is_ok());
        assert_eq!(described.count(), 100);
    }
}
