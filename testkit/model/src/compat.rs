//! Released items that have a successor.

#[doc(hidden)]
#[allow(deprecated)]
impl crate::ClientFaultTable {
    /// The rules that the released type can express.
    pub fn rules(&self) -> Vec<broker::core::client_faults::Rule> {
        let rules = self.rule_set().rules.into_iter();
        rules.filter_map(broker::core::client_faults::Rule::from_successor).collect()
    }
}
