//! What the bounds still allow in a state.

use crate::log::Shutdown;
use crate::settings::Settings;

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Budget {
    /// Network partitions cannot stand in for a power loss or a wipe, as a crash or a stop can.
    pub(super) partitions: u8,
    power_losses: u8,
    wipes: u8,
    /// Power losses and wipes together.
    data_losses: u8,
    pub(crate) records: u8,
    pub(super) elections: u8,
    pub(super) deletions: u8,
    pub(crate) operations: u8,
    /// A fault uses one of these too.
    pub(crate) delays: u8,
    /// Delays, operations and deletions together.
    events: u8,
}

impl Budget {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            partitions: settings.faults,
            power_losses: settings.power_losses,
            wipes: settings.wipes,
            data_losses: settings.power_losses + settings.wipes,
            records: settings.records,
            elections: settings.epochs,
            deletions: settings.deletions,
            operations: settings.operations,
            delays: settings.delays + settings.all_faults(),
            events: settings.all_events(),
        }
    }

    fn parts(self) -> [u8; 10] {
        let Self {
            partitions,
            power_losses,
            wipes,
            data_losses,
            records,
            elections,
            deletions,
            operations,
            delays,
            events,
        } = self;
        [
            partitions,
            power_losses,
            wipes,
            data_losses,
            records,
            elections,
            deletions,
            operations,
            delays,
            events,
        ]
    }

    /// Whether this allows all that `other` does.
    pub(crate) fn covers(self, other: Self) -> bool {
        self.parts().into_iter().zip(other.parts()).all(|(own, other)| own >= other)
    }

    /// Whether only the number of elections left differs.
    #[cfg(test)]
    pub(crate) fn is_like(self, other: Self) -> bool {
        self == Self { elections: self.elections, ..other }
    }

    /// Allows only this many further events.
    pub(crate) fn with_events(mut self, events: u8) -> Self {
        for left in [
            &mut self.events,
            &mut self.delays,
            &mut self.partitions,
            &mut self.operations,
            &mut self.deletions,
        ] {
            *left = events.min(*left);
        }
        self
    }

    /// Counts the events since `before`, and fails if they are too many.
    pub(super) fn after_events_since(self, before: Self) -> Option<Self> {
        let sum = |left: Self| left.delays + left.operations + left.deletions;
        Some(self.with_events(self.events.checked_sub(sum(before) - sum(self))?))
    }

    /// What a shutdown of this kind leaves, besides the fault of going down.
    pub(super) fn after_shutdown(mut self, shutdown: Shutdown) -> Option<Self> {
        match shutdown {
            Shutdown::Crash | Shutdown::Clean => return Some(self),
            Shutdown::PowerLoss => self.power_losses = self.power_losses.checked_sub(1)?,
            Shutdown::Wipe => self.wipes = self.wipes.checked_sub(1)?,
        }
        Some(Self { data_losses: self.data_losses.checked_sub(1)?, ..self })
    }

    /// An operator who lowers the effective minimum gives up durability beyond it (C10). The whole run
    /// must then have fewer losses of data than `min_isr`.
    pub(super) fn with_min_isr(self, min_isr: u8, settings: &Settings) -> Option<Self> {
        if min_isr >= settings.min_isr {
            return Some(self);
        }
        let used = settings.power_losses + settings.wipes - self.power_losses - self.wipes;
        Some(Self { data_losses: self.data_losses.min(min_isr.checked_sub(used + 1)?), ..self })
    }
}
