//! The parts of a file that make it a lesson: narration, terms and questions.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use testkit::model::NodeId;
use testkit::model::action::Text;
use utoipa::ToSchema;

use super::mistake::printable;

/// The parts of the picture that a lesson can hide, besides the nodes.
pub(crate) const ELEMENTS: [&str; 21] = [
    "producer",
    "consumer",
    "controller",
    "banner",
    "messages",
    "roles",
    "offsets",
    "log-start",
    "log-end",
    "high-watermark",
    "last-stable-offset",
    "isr",
    "min-isr",
    "elr",
    "lag",
    "epochs",
    "acknowledgements",
    "purgatory",
    "counters",
    "client-status",
    "legend",
];
/// Stands for every element and node.
pub(crate) const ALL_ELEMENTS: &str = "all";
/// The `hold` faults and their messages. `all` leaves it out, because most lessons are about them.
pub const HOLDS: &str = "holds";
/// The steps whose argument is a list of elements.
pub(super) const ELEMENT_STEPS: [&str; 3] = ["hide", "show", "spotlight"];

/// A step that addresses the reader and leaves the cluster alone.
#[derive(Clone, PartialEq, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum LessonStep {
    /// Shows text next to the cluster's current state.
    Explain(String),
    /// Asks what the steps up to the next `reveal` will lead to.
    Predict(Question),
    /// Checks the open question against the run, and explains the answer.
    Reveal(String),
    /// Opens a panel of the lab, until another `panel` step.
    Panel(Panel),
    /// Removes elements from the picture, until a `show` or `spotlight` step names them.
    Hide(Vec<String>),
    /// Returns hidden elements to the picture.
    Show(Vec<String>),
    /// Shows elements, and draws attention to them on the next page.
    Spotlight(Vec<String>),
    /// Explains why the next step, which is the last, fails. A lesson shows this text in place of that failure.
    Conclusion(String),
}

/// A panel of the lab. `topic` replaces the picture of one partition with the whole topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Panel {
    None,
    Epochs,
    Purgatory,
    Sessions,
    Messages,
    Sequence,
    Clients,
    Overview,
    Topic,
}

/// A multiple-choice question about one value of the run.
#[derive(Clone, PartialEq, Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Question {
    /// The text of the question.
    pub question: String,
    /// The value that decides the answer, at the time of the `reveal` step.
    pub observe: Observable,
    /// The topic to observe. The default is the first in `topics`.
    #[serde(default)]
    pub topic: Option<String>,
    /// Partition index. The default is 0.
    #[serde(default)]
    pub partition: i32,
    /// The broker whose own view is observed. The default is the controller's view of the leader,
    /// the epoch and the ISR, and the leader's view of everything else.
    #[serde(default)]
    pub node: Option<NodeId>,
    /// The possible answers. Exactly one is `correct`.
    #[schema(min_items = 2, max_items = 6)]
    pub choices: Vec<Choice>,
}

/// A possible answer.
#[derive(Clone, PartialEq, Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Choice {
    /// What the reader sees.
    pub text: String,
    /// The observed value that makes it true: a word, a number, a range such as `0..50`, a list
    /// such as `a, b`, or `none`.
    pub value: Text,
    /// Whether the author expects this answer. The lesson fails if the run disagrees.
    #[serde(default)]
    pub correct: bool,
    /// Shown to a reader who chose it, usually to address the misconception behind it.
    #[serde(default)]
    pub feedback: Option<String>,
}

/// A value that a question can be about. Those from `error` on describe the last response.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Observable {
    Leader,
    LeaderEpoch,
    Isr,
    Elr,
    Role,
    LogStart,
    LogEnd,
    HighWatermark,
    LastStableOffset,
    Values,
    Lost,
    Error,
    Offset,
    Records,
    WaitedMs,
    RequestedPartitions,
    ReturnedPartitions,
}

/// A word that a lesson defines.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[non_exhaustive]
pub struct Term {
    /// The word or phrase.
    pub term: String,
    /// Its meaning.
    pub definition: String,
}

impl LessonStep {
    /// Returns `None` if `name` is not a lesson step. The arguments must match the schema.
    pub(super) fn from_parts(name: &str, arguments: &Value) -> Option<Self> {
        let text = || arguments.as_str().map(paragraphs);
        let elements = || Vec::deserialize(arguments).ok();
        match name {
            "hide" => elements().map(Self::Hide),
            "show" => elements().map(Self::Show),
            "spotlight" => elements().map(Self::Spotlight),
            "explain" => text().map(Self::Explain),
            "reveal" => text().map(Self::Reveal),
            "conclusion" => text().map(Self::Conclusion),
            "panel" => Panel::deserialize(arguments).ok().map(Self::Panel),
            "predict" => {
                let mut question = Question::deserialize(arguments).ok()?;
                question.question = paragraphs(&question.question);
                for choice in &mut question.choices {
                    choice.text = prose(&choice.text);
                    choice.feedback = choice.feedback.as_deref().map(paragraphs);
                }
                Some(Self::Predict(question))
            }
            _ => None,
        }
    }
}

/// The names that [`ELEMENT_STEPS`] accept, besides node ids.
pub(super) fn element_names() -> Vec<&'static str> {
    [&[ALL_ELEMENTS][..], &ELEMENTS, &[HOLDS]].concat()
}

/// The JSON Schema of a list of elements.
pub(super) fn elements_schema() -> Value {
    let element = json!({
        "oneOf": [{ "type": "integer" }, { "type": "string", "enum": element_names() }],
        "description": "a node id, or the name of an element such as `isr`",
    });
    json!({ "type": "array", "items": element, "minItems": 1 })
}

/// Text on one line that cannot control a terminal.
pub(super) fn prose(text: &str) -> String {
    printable(&text.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Like [`prose`], with one line per paragraph.
pub(super) fn paragraphs(text: &str) -> String {
    text.lines().map(prose).filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}
