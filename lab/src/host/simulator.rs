//! The simulator as the page's source, with the files that the user named on the command line.

use anyhow::{Result, bail};
use scenarios::file::ScenarioFile;
use serde_json::{Value, json};
use testkit::real::control::Site;

use crate::Lab;

/// Returns the lab on the simulator. The page opens `start` instead of the default cluster, and
/// lists `lessons` before the built-in ones.
///
/// # Errors
/// The lab cannot run `start`, or two lessons have the same name.
pub fn simulator_site(start: Option<ScenarioFile>, lessons: Vec<ScenarioFile>) -> Result<Site> {
    for (at, lesson) in lessons.iter().enumerate() {
        if let Some(other) = lessons[..at].iter().find(|other| other.name == lesson.name) {
            bail!("{} and {} have the same name; rename one", other.origin(), lesson.origin());
        }
    }
    let mut simulator = Simulator { lab: Lab::new(), start, lessons };
    if simulator.start.is_some() {
        let opened: Value = serde_json::from_str(&simulator.handle(r#"{"op":"open"}"#))?;
        if let Some(message) = opened["error"]["message"].as_str() {
            bail!("{message}");
        }
        simulator.lab = Lab::new();
    }
    Ok(super::site(Box::new(move |request| simulator.handle(request))))
}

struct Simulator {
    lab: Lab,
    start: Option<ScenarioFile>,
    lessons: Vec<ScenarioFile>,
}

impl Simulator {
    /// Presents the user's files to the lab as if the page had uploaded them.
    fn handle(&mut self, text: &str) -> String {
        let mut request: Value = serde_json::from_str(text).unwrap_or_default();
        if request["op"] == "hello" {
            let mut hello: Value = serde_json::from_str(&self.lab.handle(text)).unwrap_or_default();
            if let Some(Value::Array(listed)) = hello.get_mut("lessons") {
                listed.splice(..0, self.lessons.iter().map(entry));
            }
            return hello.to_string();
        }
        let Some(file) = self.file_to_open(&request) else { return self.lab.handle(text) };
        (request["text"], request["name"]) = (file.text().into(), file.origin().into());
        request["lesson"] = Value::Null;
        self.lab.handle(&request.to_string())
    }

    fn file_to_open(&self, request: &Value) -> Option<&ScenarioFile> {
        if request["op"] != "open" || !request["link"].is_null() || !request["text"].is_null() {
            return None;
        }
        match &request["lesson"] {
            Value::Null => self.start.as_ref(),
            wanted => self.lessons.iter().find(|lesson| *wanted == id(lesson)),
        }
    }
}

fn id(lesson: &ScenarioFile) -> String {
    format!("custom-{}", lesson.name)
}

/// An element of `Hello.lessons`.
fn entry(lesson: &ScenarioFile) -> Value {
    let summary = lesson.description.as_deref().unwrap_or_default();
    json!({ "id": id(lesson), "title": lesson.title, "summary": summary })
}
