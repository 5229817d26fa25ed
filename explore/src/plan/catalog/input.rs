//! The single faults that give the program the same records in another log.

use scenarios::file::printable;

use super::Catalog;
use crate::input::Irregularity;
use crate::plan::step::pause;
use crate::plan::{Category, Fault, Moment};

impl Catalog<'_> {
    pub(super) fn vary_input(&mut self, rank: usize) {
        let topic =
            self.site.subject.as_ref().filter(|topic| self.topology.input.is_regular(topic));
        let Some(topic) = topic.filter(|_| self.site.has_data) else { return };
        // Another service may read the topic too, and must not get aborted records either.
        let mut reads = self
            .services
            .iter()
            .flat_map(|service| &service.behavior.sites)
            .filter(|site| site.is_read() && site.subject.as_ref() == Some(topic));
        let transactions = match reads.all(|site| site.is_read_committed) {
            true => (Irregularity::Aborts, "in transactions, among aborted and open ones"),
            false => (Irregularity::Markers, "in transactions"),
        };
        for (irregularity, manner) in
            [transactions, (Irregularity::LogStart, "after deleted records")]
        {
            let text = printable(&format!("write the input of {topic} {manner}"));
            let fault = Fault::new(Category::IrregularInput, pause([]), &text, "");
            self.add_at(Moment::Input(topic.clone(), irregularity), rank, fault);
        }
    }
}
