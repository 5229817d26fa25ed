//! Prints a lesson's pages and reads the predictions.

use std::io::{BufRead, Read, Write};

use anyhow::Result;
use scenarios::file::{ScenarioFile, printable};
use scenarios::lesson::{Lesson, Page, PageKind};

use super::picture::{LEGEND, picture};

const WIDTH: usize = 80;
/// Longer input lines are read in pieces, none of which is an answer.
const MAX_LINE_BYTES: u64 = 1024;

/// The two ends of a terminal or of a pipeline.
pub(super) struct Reader<'a> {
    pub(super) input: &'a mut dyn BufRead,
    pub(super) out: &'a mut dyn Write,
    /// Whether to pause after every page. Otherwise only questions read a line.
    pub(super) is_interactive: bool,
}

enum Reply {
    Continue,
    Choice(usize),
    Quit,
}

fn letter(choice: usize) -> char {
    char::from(b'A' + choice as u8)
}

impl Reader<'_> {
    pub(super) fn take(&mut self, file: ScenarioFile, seed: u64) -> Result<()> {
        let mut cluster = file.simulation(seed)?;
        let topic = file.topics.first().map(|topic| topic.topic.clone());
        let mut lesson = Lesson::start(file, seed, &mut cluster)?;
        self.paragraph("", &printable(&lesson.file().title))?;
        for line in lesson.file().description.iter().flat_map(|text| text.lines()) {
            self.paragraph("", &printable(line))?;
        }
        writeln!(self.out)?;
        self.paragraph("", LEGEND)?;
        let (mut shown, mut has_answered) = (String::new(), false);
        while let Some(page) = lesson.advance(&mut cluster)? {
            let current = picture(&mut cluster, topic.as_deref());
            let is_news = current != shown || page.restarted;
            self.page(&page, if is_news { &current } else { "" })?;
            shown = current;
            match self.reply(&page)? {
                Reply::Continue => {}
                Reply::Choice(choice) => {
                    lesson.answer(choice)?;
                    has_answered = true;
                }
                Reply::Quit => return Ok(()),
            }
        }
        let (right, asked) = lesson.score();
        let score = format!(" You predicted {right} of {asked} correctly.");
        writeln!(self.out, "\nEnd of the lesson.{}", if has_answered { &score } else { "" })?;
        Ok(())
    }

    fn page(&mut self, page: &Page, picture: &str) -> Result<()> {
        let variant = page.variant.as_ref().map_or(String::new(), |title| format!("{title} "));
        let heading = format!("--- {}/{} {variant}", page.number, page.count);
        writeln!(self.out, "\n{heading:-<WIDTH$}")?;
        if page.restarted {
            self.paragraph("  * ", "a new cluster starts")?;
        }
        for step in &page.steps {
            self.paragraph("  * ", step)?;
        }
        if !picture.is_empty() {
            write!(self.out, "\n{picture}")?;
        }
        if let Some(reveal) = &page.reveal {
            let verdict = match reveal.chosen {
                Some(_) if reveal.correct => "Right. ",
                Some(_) => "Not quite. ",
                None => "",
            };
            let (answer, text) = (letter(reveal.answer), &page.choices[reveal.answer]);
            writeln!(self.out)?;
            self.paragraph("", &format!("{verdict}The answer is {answer}) {text}"))?;
            self.paragraph("", &format!("(In this run, {})", reveal.observed))?;
            reveal.feedback.iter().try_for_each(|feedback| self.paragraph("", feedback))?;
        }
        for paragraph in page.text.lines() {
            writeln!(self.out)?;
            self.paragraph("", paragraph)?;
        }
        if !page.terms.is_empty() {
            writeln!(self.out)?;
        }
        for term in &page.terms {
            self.paragraph("  - ", &format!("{}: {}", term.term, term.definition))?;
        }
        if page.kind == PageKind::Question {
            writeln!(self.out)?;
            for (index, choice) in page.choices.iter().enumerate() {
                self.paragraph(&format!("  {}) ", letter(index)), choice)?;
            }
        }
        Ok(())
    }

    /// Wraps `text` after `prefix`, and indents its further lines to match.
    fn paragraph(&mut self, prefix: &str, text: &str) -> Result<()> {
        let (mut line, mut is_empty) = (prefix.to_owned(), true);
        for word in text.split_whitespace() {
            if !is_empty && line.chars().count() + 1 + word.chars().count() > WIDTH {
                writeln!(self.out, "{line}")?;
                (line, is_empty) = (" ".repeat(prefix.len()), true);
            }
            line.extend([if is_empty { "" } else { " " }, word]);
            is_empty = false;
        }
        Ok(writeln!(self.out, "{line}")?)
    }

    fn reply(&mut self, page: &Page) -> Result<Reply> {
        let choices = if page.kind == PageKind::Question { page.choices.len() } else { 0 };
        if choices == 0 && (!self.is_interactive || page.number == page.count) {
            return Ok(Reply::Continue);
        }
        let expected = match choices {
            0 => "Enter to continue, q to quit".to_owned(),
            _ => format!("A to {}, Enter to skip, q to quit", letter(choices - 1)),
        };
        loop {
            if self.is_interactive {
                write!(self.out, "\n[{expected}] ")?;
            }
            self.out.flush()?;
            let mut line = Vec::new();
            let is_end = (&mut *self.input).take(MAX_LINE_BYTES).read_until(b'\n', &mut line)? == 0;
            let line = String::from_utf8_lossy(&line);
            let word = line.trim_start_matches('\u{feff}').trim().to_ascii_uppercase();
            let chosen =
                (0..choices).find(|at| word.trim_end_matches(')').chars().eq([letter(*at)]));
            match (chosen, word.as_str()) {
                (Some(choice), _) => return Ok(Reply::Choice(choice)),
                (_, "Q" | "QUIT") => return Ok(Reply::Quit),
                // In a terminal, the end of the input is Ctrl-D.
                _ if is_end && self.is_interactive => return Ok(Reply::Quit),
                _ if choices == 0 || word.is_empty() => return Ok(Reply::Continue),
                _ if self.is_interactive => writeln!(self.out, "Type the letter of a choice.")?,
                _ => {
                    let typed: String = line.trim().chars().take(20).collect();
                    anyhow::bail!("{typed:?} is not an answer; expected {expected}, one per line")
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LESSON: &str = r#"
version: 1
title: "Title \e[2J"
topics: {t: {replicas: [[1, 2]]}}
terms: {offset: "A \e[31m position"}
steps:
  - produce: {topic: t, values: ["\e[0m"]}
  - explain: "Every record has an offset. \e]0;title\a"
  - predict:
      question: Who leads?
      observe: leader
      choices: [{text: One, value: 1, correct: true}, {text: Two, value: 2, feedback: It follows.}]
  - reveal: The first replica.
"#;

    fn take(typed: &str, is_interactive: bool) -> Result<String> {
        let (file, mut out) = (ScenarioFile::parse("t.yaml", LESSON.as_bytes())?, Vec::new());
        Reader { input: &mut typed.as_bytes(), out: &mut out, is_interactive }.take(file, 1)?;
        Ok(String::from_utf8(out)?)
    }

    #[test]
    fn a_terminal_pauses_on_every_page_and_repeats_an_invalid_prompt() -> Result<()> {
        let text = take("\nc\nb\n", true)?;
        assert_eq!(text.matches("[A to B, Enter to skip, q to quit]").count(), 2, "{text}");
        assert!(text.contains("Not quite. The answer is A) One"), "{text}");
        assert!(text.contains("It follows.") && text.contains("0 of 1 correctly"), "{text}");
        for stop in ["q\n", ""] {
            assert!(!take(stop, true)?.contains("Who leads?"));
        }
        Ok(())
    }

    #[test]
    fn a_pipe_supplies_only_the_answers() -> Result<()> {
        assert!(take("a\r\n", false)?.contains("1 of 1 correctly"));
        let unanswered = take("", false)?;
        assert!(unanswered.contains("\nThe answer is A) One"), "{unanswered}");
        assert!(unanswered.ends_with("\nEnd of the lesson.\n"), "{unanswered}");
        let error = take("7\n", false).expect_err("not a letter").to_string();
        assert!(error.starts_with("\"7\" is not an answer; expected A to B"), "{error}");
        Ok(())
    }

    #[test]
    fn text_from_the_file_cannot_control_the_terminal() -> Result<()> {
        let text = take("", false)?;
        assert!(!text.contains(|c: char| c.is_control() && c != '\n'), "{text:?}");
        Ok(())
    }
}
