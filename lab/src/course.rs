//! The simulator together with a teacher's own files, natively and in WebAssembly.

use anyhow::{Context, Result, bail};
use scenarios::file::ScenarioFile;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use testkit::model::Rules;

use crate::Lab;
use crate::responses::lesson_entry;

/// A [`Lab`] that opens a given file first, and lists more lessons before the built-in ones.
#[derive(Debug, Default)]
pub struct Course {
    lab: Lab,
    start: Option<ScenarioFile>,
    lessons: Vec<ScenarioFile>,
    rules: Option<Rules>,
}

/// The content of a static site's `course.json`.
#[derive(Deserialize, Serialize)]
struct Stored {
    start: Option<StoredFile>,
    #[serde(default)]
    lessons: Vec<StoredFile>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rules: Option<Rules>,
}

#[derive(Deserialize, Serialize)]
struct StoredFile {
    name: String,
    text: String,
}

impl Course {
    /// The page opens `start` instead of the default cluster, and lists `lessons`.
    ///
    /// # Errors
    /// The lab cannot run `start`, or two lessons have the same name.
    pub fn new(start: Option<ScenarioFile>, lessons: Vec<ScenarioFile>) -> Result<Self> {
        for (at, lesson) in lessons.iter().enumerate() {
            if let Some(other) = lessons[..at].iter().find(|other| other.name == lesson.name) {
                bail!("{} and {} have the same name; rename one", other.origin(), lesson.origin());
            }
        }
        let mut course = Self { lab: Lab::new(), start, lessons, rules: None };
        if course.start.is_some() {
            let opened: Value = serde_json::from_str(&course.handle(r#"{"op":"open"}"#))?;
            if let Some(message) = opened["error"]["message"].as_str() {
                bail!("{message}");
            }
            course.lab = Lab::new();
        }
        Ok(course)
    }

    /// Makes the default cluster and scenario files follow `rules`. Lessons and links keep their own.
    #[must_use]
    pub fn with_rules(self, rules: Option<Rules>) -> Self {
        Self { rules, ..self }
    }

    /// Reads what [`Course::to_json`] wrote.
    ///
    /// # Errors
    /// The text is not such JSON, or one of its files is invalid.
    pub fn from_json(text: &str) -> Result<Self> {
        let stored: Stored = serde_json::from_str(text).context("course.json is invalid")?;
        let parse = |file: &StoredFile| ScenarioFile::parse(&file.name, file.text.as_bytes());
        Ok(Self {
            lab: Lab::new(),
            start: stored.start.as_ref().map(parse).transpose()?,
            lessons: stored.lessons.iter().map(parse).collect::<Result<_, _>>()?,
            rules: stored.rules,
        })
    }

    /// The files, for a static site.
    pub fn to_json(&self) -> String {
        let store = |file: &ScenarioFile| StoredFile {
            name: file_name(file).to_owned(),
            text: file.text().to_owned(),
        };
        let lessons = self.lessons.iter().map(store).collect();
        json!(Stored { start: self.start.as_ref().map(store), lessons, rules: self.rules })
            .to_string()
    }

    /// As [`Lab::handle`]. The lab gets the course's files as if the page had uploaded them.
    pub fn handle(&mut self, text: &str) -> String {
        let mut request: Value = serde_json::from_str(text).unwrap_or_default();
        if request["op"] == "hello" {
            let mut hello: Value = serde_json::from_str(&self.lab.handle(text)).unwrap_or_default();
            if let Some(Value::Array(listed)) = hello.get_mut("lessons") {
                listed.splice(..0, self.lessons.iter().map(entry));
                hello["opens_file"] = self.start.is_some().into();
            }
            return hello.to_string();
        }
        if let Some(file) = self.file_to_open(&request) {
            (request["text"], request["name"]) = (file.text().into(), file_name(file).into());
            request["lesson"] = Value::Null;
        } else if request["op"] != "open" || self.rules.is_none() {
            return self.lab.handle(text);
        }
        request["rules"] = json!(self.rules);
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

/// Leaves out the teacher's directories, which students should not see.
fn file_name(file: &ScenarioFile) -> &str {
    file.origin().rsplit('/').next().unwrap_or_default()
}

fn id(lesson: &ScenarioFile) -> String {
    format!("custom-{}", lesson.name)
}

/// An element of `Hello.lessons`.
fn entry(lesson: &ScenarioFile) -> Value {
    let summary = lesson.description.as_deref().unwrap_or_default();
    lesson_entry(&id(lesson), &lesson.title, summary, lesson.challenge().is_some())
}
