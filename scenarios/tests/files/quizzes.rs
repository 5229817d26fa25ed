//! No pattern in the wording or order of the choices beats guessing in the built-in lessons.

use std::collections::BTreeSet;

use anyhow::Result;
use scenarios::file::{Choice, LessonStep, StepAction};
use scenarios::lesson;

/// A pattern's score must be within this many standard deviations of chance. One that always loses
/// also helps, so the bound applies in both directions.
const MAX_DEVIATIONS: f64 = 2.0;
/// A word is a pattern if it separates the choices of at least this many questions.
const MIN_QUESTIONS: usize = 6;

/// Whether a pattern selects the choice with this index.
type Pattern = Box<dyn Fn(&[Choice], usize) -> bool>;

fn words(choice: &Choice) -> impl Iterator<Item = String> {
    let words = choice.text.split(|c: char| !c.is_alphanumeric());
    words.filter(|word| !word.is_empty()).map(str::to_lowercase)
}

fn length(choice: &Choice) -> usize {
    choice.text.chars().count()
}

fn patterns(questions: &[Vec<Choice>]) -> Vec<(String, Pattern)> {
    let mut patterns: Vec<(String, Pattern)> = vec![
        (
            "shortest".into(),
            Box::new(|all, at| all.iter().all(|it| length(it) >= length(&all[at]))),
        ),
        ("longest".into(), Box::new(|all, at| all.iter().all(|it| length(it) <= length(&all[at])))),
        ("last".into(), Box::new(|all, at| at + 1 == all.len())),
    ];
    for position in 1..=6 {
        patterns.push((format!("position {position}"), Box::new(move |_, at| at + 1 == position)));
    }
    for word in questions.iter().flatten().flat_map(words).collect::<BTreeSet<_>>() {
        let name = format!("word {word:?}");
        let has_word = move |choice: &Choice| words(choice).any(|it| it == word);
        let separates =
            |all: &&Vec<Choice>| all.iter().any(&has_word) && !all.iter().all(&has_word);
        if questions.iter().filter(separates).count() >= MIN_QUESTIONS {
            patterns.push((name, Box::new(move |all, at| has_word(&all[at]))));
        }
    }
    patterns
}

/// The expected score of guessing among the selected choices, or among all if none is selected, with
/// its mean and standard deviation if the correct choices were placed at random.
fn score(questions: &[Vec<Choice>], selects: &dyn Fn(&[Choice], usize) -> bool) -> [f64; 3] {
    let (mut score, mut chance, mut variance) = (0.0, 0.0, 0.0);
    for all in questions {
        let mut selected: Vec<usize> = (0..all.len()).filter(|at| selects(all, *at)).collect();
        if selected.is_empty() {
            selected.extend(0..all.len());
        }
        let (pick, guess) = (1.0 / selected.len() as f64, 1.0 / all.len() as f64);
        score += if selected.iter().any(|at| all[*at].correct) { pick } else { 0.0 };
        chance += guess;
        variance += guess * (pick - guess);
    }
    [score, chance, f64::sqrt(variance)]
}

#[test]
fn no_pattern_wins_the_quizzes() -> Result<()> {
    let mut questions = Vec::new();
    for built_in in lesson::list() {
        for step in lesson::find(built_in.name)?.steps {
            if let StepAction::Lesson(LessonStep::Predict(question)) = step.action {
                questions.push(question.choices);
            }
        }
    }
    assert!(questions.len() >= 50, "too few questions to tell a pattern from chance");
    let mut failures = Vec::new();
    for (name, pattern) in patterns(&questions) {
        for (verb, wanted) in [("choosing", true), ("avoiding", false)] {
            let [score, chance, deviation] =
                score(&questions, &|all, at| pattern(all, at) == wanted);
            let margin = MAX_DEVIATIONS * deviation;
            if (score - chance).abs() > margin + 1e-9 {
                failures.push(format!(
                    "{verb} {name} scores {score:.1}, not {chance:.1} ± {margin:.1}"
                ));
            }
        }
    }
    assert!(failures.is_empty(), "of {} questions:\n{}", questions.len(), failures.join("\n"));
    Ok(())
}
