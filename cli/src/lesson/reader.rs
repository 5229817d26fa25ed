//! Prints a lesson's pages and reads the predictions.

use std::io::{BufRead, Read, Write};

use anyhow::Result;
use scenarios::file::{Challenge, ScenarioFile, printable};
use scenarios::lesson::{Lesson, Page, PageKind, Reveal};

use super::picture::{Legend, picture, spotlight};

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
        let (mut shown, mut legend, mut has_answered) = (String::new(), Legend::default(), false);
        while let Some(page) = lesson.advance(&mut cluster)? {
            let current = picture(&mut cluster, topic.as_deref(), &page);
            let mut symbols = legend.news(&page, &current);
            if let Some(symbols) = symbols.take_if(|_| page.number == 1) {
                self.paragraphs(&symbols)?;
            }
            let captions = Vec::from_iter(symbols.into_iter().chain(spotlight(&page, &current)));
            let is_news = current != shown || page.restarted || !captions.is_empty();
            self.page(&page, if is_news { &current } else { "" }, &captions)?;
            shown = current;
            let challenge = lesson.file().challenge().filter(|_| page.kind == PageKind::Challenge);
            if let Some(challenge) = challenge.cloned() {
                if !self.pose(&challenge)? {
                    return Ok(());
                }
                lesson.advance(&mut cluster)?;
                self.heading("A solution ", lesson.solution())?;
                write!(self.out, "\n{}", picture(&mut cluster, topic.as_deref(), &page))?;
                self.paragraphs(&challenge.success)?;
                break;
            }
            let choices = if page.kind == PageKind::Question { page.choices.len() } else { 0 };
            if choices == 0 && page.number == page.count {
                continue;
            }
            match self.reply(choices, "continue")? {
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

    /// Prints the rest of a challenge's page. Returns whether the reader wants to see the solution.
    fn pose(&mut self, challenge: &Challenge) -> Result<bool> {
        self.paragraphs(&format!(
            "Controls: {}.\nTo try it yourself, open it in `highwater lab`, which checks your run.",
            challenge.controls.join(", ")
        ))?;
        if let Some(hint) = &challenge.hint {
            if matches!(self.reply(0, "see a hint")?, Reply::Quit) {
                return Ok(false);
            }
            self.paragraphs(&format!("Hint: {hint}"))?;
        }
        Ok(!matches!(self.reply(0, "see a solution")?, Reply::Quit))
    }

    /// Starts a page, and lists what was done before it.
    fn heading(&mut self, title: &str, steps: &[String]) -> Result<()> {
        writeln!(self.out, "\n{:-<WIDTH$}", format!("--- {title}"))?;
        steps.iter().try_for_each(|step| self.paragraph("  * ", step))
    }

    fn page(&mut self, page: &Page, picture: &str, captions: &[String]) -> Result<()> {
        let variant = page.variant.as_ref().map_or(String::new(), |title| format!("{title} "));
        let restart = page.restarted.then(|| "a new cluster starts".to_owned());
        let steps = Vec::from_iter(restart.into_iter().chain(page.steps.clone()));
        self.heading(&format!("{}/{} {variant}", page.number, page.count), &steps)?;
        if !picture.is_empty() {
            write!(self.out, "\n{picture}")?;
        }
        captions.iter().try_for_each(|caption| self.paragraph("  ", caption))?;
        if let Some(reveal) = &page.reveal {
            self.reveal(reveal, &page.choices)?;
        }
        self.paragraphs(&page.text)?;
        if !page.terms.is_empty() {
            writeln!(self.out)?;
        }
        for term in &page.terms {
            for (index, line) in format!("{}: {}", term.term, term.definition).lines().enumerate() {
                self.paragraph(if index == 0 { "  - " } else { "    " }, line)?;
            }
        }
        if page.kind == PageKind::Question {
            writeln!(self.out)?;
            for (index, choice) in page.choices.iter().enumerate() {
                self.paragraph(&format!("  {}) ", letter(index)), choice)?;
            }
        }
        Ok(())
    }

    /// Prints feedback directly after the choice that it is about.
    fn reveal(&mut self, reveal: &Reveal, choices: &[String]) -> Result<()> {
        let choice = |index: usize| format!("{}) {}", letter(index), choices[index]);
        let feedback = reveal.feedback.as_deref().unwrap_or_default();
        self.paragraphs(&format!("Question: {}", reveal.question))?;
        if let Some(wrong) = reveal.chosen.filter(|_| !reveal.correct) {
            self.paragraphs(&format!("Not quite. You predicted {}", choice(wrong)))?;
            feedback.lines().try_for_each(|line| self.paragraph("    ", line))?;
        }
        let verdict = if reveal.correct { "Right. " } else { "" };
        self.paragraphs(&format!("{verdict}The answer is {}", choice(reveal.answer)))?;
        self.paragraph("", &format!("(In this run, {})", reveal.observed))?;
        self.paragraphs(if reveal.correct { feedback } else { "" })
    }

    /// Prints each line of `text` as a paragraph, after a blank line.
    fn paragraphs(&mut self, text: &str) -> Result<()> {
        for paragraph in text.lines() {
            writeln!(self.out)?;
            self.paragraph("", paragraph)?;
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

    /// Reads one of `choices` letters. Without any, a terminal waits for Enter to do `next`.
    fn reply(&mut self, choices: usize, next: &str) -> Result<Reply> {
        if choices == 0 && !self.is_interactive {
            return Ok(Reply::Continue);
        }
        let expected = match choices {
            0 => format!("Enter to {next}, q to quit"),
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

    const CHALLENGE: &str = include_str!("../../../testdata/scenarios/challenge.yaml");

    fn take(typed: &str, is_interactive: bool) -> Result<String> {
        take_file(LESSON, typed, is_interactive)
    }

    fn take_file(text: &str, typed: &str, is_interactive: bool) -> Result<String> {
        let (file, mut out) = (ScenarioFile::parse("t.yaml", text.as_bytes())?, Vec::new());
        Reader { input: &mut typed.as_bytes(), out: &mut out, is_interactive }.take(file, 1)?;
        Ok(String::from_utf8(out)?)
    }

    #[test]
    fn a_terminal_pauses_on_every_page_and_repeats_an_invalid_prompt() -> Result<()> {
        let text = take("\nc\nb\n", true)?;
        assert_eq!(text.matches("[A to B, Enter to skip, q to quit]").count(), 2, "{text}");
        let reveal = "Question: Who leads?\n\nNot quite. You predicted B) Two\n    It follows.\n\n\
                      The answer is A) One";
        assert!(text.contains(reveal), "{text}");
        assert!(text.contains("0 of 1 correctly"), "{text}");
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
    fn the_picture_has_only_what_the_page_shows() -> Result<()> {
        let text = take_file(CHALLENGE, "", false)?;
        let pages: Vec<&str> = text.split("\n--- ").collect();
        let rows = |page: &str| -> Vec<String> {
            let rows = page.lines().filter(|line| line.starts_with("  ") && !line.contains('*'));
            rows.map(|row| Vec::from_iter(row.split_whitespace()).join(" ")).collect()
        };
        assert!(!pages[0].contains("In the pictures"), "{text}");
        assert_eq!(rows(pages[1]), ["t-0", "broker 1 a"]);
        assert_eq!(rows(pages[2])[1], "broker 1 a |");
        assert_eq!(rows(pages[2])[4..], ["Look at the high watermark."]);
        assert_eq!(
            rows(pages[3])[..3],
            ["t-0: leader 1, epoch 0, ISR {1,2,3}", "offset 0", "broker 1 leader a:0 |"]
        );
        assert!(pages[3].contains("a:0 is record a"), "{text}");
        Ok(())
    }

    #[test]
    fn a_challenge_shows_its_hint_and_solution_only_on_request() -> Result<()> {
        for (typed, expected) in [("\n\nq\n", 0), ("\n\n\nq\n", 1), ("\n\n\n\n", 3)] {
            let text = take_file(CHALLENGE, typed, true)?;
            assert!(text.contains("Controls: produce, cut, kill, heal."), "{text}");
            let parts = ["Hint: Who has", "  * write b with acks=1", "Only the old leader had it."];
            assert_eq!(parts.iter().filter(|it| text.contains(*it)).count(), expected, "{text}");
        }
        Ok(())
    }

    #[test]
    fn a_line_break_starts_a_paragraph() -> Result<()> {
        let lesson =
            LESSON.replace("It follows.", r#""One.\nTwo.""#).replace(" position", r"\nmore");
        let text =
            take_file(&lesson.replace("The first replica.", r#""Three.\nFour.""#), "b\n", false)?;
        assert!(text.contains("\n    One.\n    Two.\n"), "{text}");
        assert!(text.contains("\nThree.\n\nFour.\n"), "{text}");
        assert!(text.contains("\n    more\n"), "{text}");
        Ok(())
    }

    #[test]
    fn text_from_the_file_cannot_control_the_terminal() -> Result<()> {
        let text = take("", false)?;
        assert!(!text.contains(|c: char| c.is_control() && c != '\n'), "{text:?}");
        Ok(())
    }
}
