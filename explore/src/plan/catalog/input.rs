//! The single faults that give the program the same records in another log.

use scenarios::file::printable;

use super::Catalog;
use crate::input::Irregularity;
use crate::plan::step::pause;
use crate::plan::{Category, Fault, Moment};

impl Catalog<'_> {
    pub(super) fn vary_input(&mut self, rank: usize) {
        let services = self.services.iter().map(|service| service.behavior);
        for (topic, irregularity) in self.topology.input.irregularities(services) {
            // Compaction changes what a fetch returns, which random runs vary too.
            if self.site.subject.as_ref() == Some(&topic) && irregularity != Irregularity::Compacted
            {
                let text = printable(&irregularity.describe(&topic));
                let fault = Fault::new(Category::IrregularInput, pause([]), &text, "");
                self.add_at(Moment::Input(topic, irregularity), rank, fault);
            }
        }
    }
}
