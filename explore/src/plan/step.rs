//! The steps of a plan, and how a scenario file spells them.

use std::time::Duration;

use serde::Serialize;
use serde_json::{Value, json};
use testkit::model::action::Release;
use testkit::model::{Action, ClientFault, Target};

#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Step {
    StartCommand {
        name: String,
    },
    AwaitCommand {
        name: String,
    },
    TerminateCommand {
        #[serde(skip_serializing_if = "Option::is_none")]
        name: Option<String>,
        replace: bool,
    },
    KillCommand,
    FreezeCommand,
    ThawCommand,
    #[serde(rename = "kill-command")]
    KillNamed {
        name: String,
    },
    #[serde(rename = "freeze-command")]
    FreezeNamed {
        name: String,
    },
    #[serde(rename = "thaw-command")]
    ThawNamed {
        name: String,
    },
    /// Waits until the node that the step named `old` has isolated is not the leader.
    Wait {
        topic: String,
        partition: i32,
        not_leader: &'static str,
        timeout_ms: u64,
    },
    #[serde(untagged)]
    Named {
        isolate: Target,
        r#as: &'static str,
    },
    #[serde(untagged)]
    Cluster(Action),
}

/// What a fault does to a request.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Effect {
    pub(super) fault: ClientFault,
    /// What happens while a pause holds the request.
    pub(crate) steps: Vec<Step>,
    /// The steps that end it, in a random run.
    pub(crate) undo: Vec<Step>,
    pub(super) discard: bool,
    /// Whether the broker that it kills stays down.
    pub(crate) is_lasting: bool,
}

impl From<ClientFault> for Effect {
    fn from(fault: ClientFault) -> Self {
        Self { fault, steps: Vec::new(), undo: Vec::new(), discard: false, is_lasting: false }
    }
}

pub(super) fn pause(steps: impl IntoIterator<Item = Step>) -> Effect {
    Effect { steps: Vec::from_iter(steps), ..ClientFault::pause().into() }
}

/// The step that removes a fault, and resumes what it holds.
pub(super) fn release(name: &str) -> Step {
    remove(name, false)
}

/// The step that removes a fault, and closes the connections of what it holds.
pub(super) fn discard(name: &str) -> Step {
    remove(name, true)
}

fn remove(name: &str, lost: bool) -> Step {
    let mut release = Release::default();
    (release.name, release.lost) = (Some(name.to_owned()), lost);
    Step::Cluster(Action::Release(release))
}

pub(super) fn sleep(ms: u64) -> Step {
    Step::Cluster(Action::Sleep(ms))
}

/// Performs `actions` once the client has its response, so that it has no reason to retry.
pub(super) fn after_response(actions: impl IntoIterator<Item = Action>) -> Effect {
    let steps =
        [release("response"), sleep(200)].into_iter().chain(actions.into_iter().map(Step::Cluster));
    pause(steps).after().named("response")
}

impl Effect {
    pub(super) fn after(self) -> Self {
        Self { fault: self.fault.after(), ..self }
    }

    pub(super) fn named(self, name: &str) -> Self {
        Self { fault: self.fault.named(name), ..self }
    }

    /// How long its steps sleep.
    pub(crate) fn duration(&self) -> Duration {
        let ms = |step: &Step| if let Step::Cluster(Action::Sleep(ms)) = step { *ms } else { 0 };
        Duration::from_millis(self.steps.iter().map(ms).sum())
    }

    /// The number of things that it does to the program or the cluster. Waiting is none.
    pub(super) fn size(&self) -> usize {
        let is_wait = |step: &&Step| {
            matches!(
                step,
                Step::Wait { .. } | Step::AwaitCommand { .. } | Step::Cluster(Action::Sleep(_))
            )
        };
        self.steps.iter().filter(|step| !is_wait(step)).count().max(1)
    }

    pub(super) fn discarded(self) -> Self {
        Self { discard: true, ..self }
    }

    /// Its client fault and then its steps, for a fault that waits for no request.
    pub(crate) fn sequence(&self) -> impl Iterator<Item = Value> {
        let fault = Self::from(self.fault.clone()).step();
        [fault].into_iter().chain(self.steps.iter().map(|step| json!(step)))
    }

    /// The step that injects it.
    pub(crate) fn step(&self) -> Value {
        let mut arguments = Action::ClientFault(self.fault.clone()).arguments();
        if self.steps.is_empty() {
            return json!({"client-fault": arguments});
        }
        arguments.shift_remove("action");
        arguments.insert("steps".into(), json!(self.steps));
        arguments.extend(self.discard.then(|| ("discard".into(), true.into())));
        json!({"trigger": arguments})
    }
}
