//! Lessons, variants, stepwise playback and the writer.

use std::fs;

use anyhow::{Context, Result};
use scenarios::file::{Draft, Panel, Playback, RunOptions, ScenarioFile};
use scenarios::lesson::{self, Lesson, Page, PageKind};
#[allow(deprecated)]
use testkit::Bug;
use testkit::harness::Harness;
use testkit::model::{Action, BackendKind, ClusterSetup};

use super::{path, run, run_seeds, sample};

const SEEDS: u64 = 4;

pub(super) fn parse(text: &str) -> Result<ScenarioFile> {
    Ok(ScenarioFile::parse("test.yaml", text.as_bytes())?)
}

/// Reads a lesson to its end, always with the first choice.
pub(super) fn read(file: &ScenarioFile, seed: u64) -> Result<Vec<Page>> {
    let mut cluster = file.simulation(seed)?;
    let (mut lesson, mut pages) = (Lesson::start(file.clone(), seed, &mut cluster)?, Vec::new());
    while let Some(page) = lesson.advance(&mut cluster)? {
        assert_eq!(lesson.answer(0).is_ok(), page.kind == PageKind::Question);
        pages.push(page);
    }
    let reveals = || pages.iter().filter_map(|page| page.reveal.as_ref());
    assert_eq!(lesson.score(), (reveals().filter(|it| it.answer == 0).count(), reveals().count()));
    Ok(pages)
}

#[test]
fn every_lesson_has_the_stated_answers_with_several_seeds() -> Result<()> {
    assert_eq!(lesson::list().len(), fs::read_dir(path("lessons"))?.count());
    for built_in in lesson::list() {
        let (name, file) = (built_in.name, lesson::find(built_in.name)?);
        assert_eq!(file.title, built_in.title);
        assert_eq!(file.description.as_deref(), Some(built_in.summary));
        assert_eq!(file.challenge().is_some(), built_in.is_challenge(), "{name}");
        for seed in 1..=SEEDS {
            let pages = read(&file, seed).with_context(|| format!("{name}, seed {seed}"))?;
            assert!(pages.iter().all(|page| page.count == pages.len()), "{name}");
            let questions = pages.iter().filter(|page| page.reveal.is_some()).count();
            assert!(questions >= 4 || built_in.is_challenge(), "{name}");
            let terms = pages.iter().flat_map(|page| &page.terms);
            assert_eq!(terms.count(), file.terms.len(), "{name}");
        }
    }
    Ok(())
}

#[test]
fn the_old_truncation_rule_loses_an_acknowledged_record_and_the_new_one_keeps_it() -> Result<()> {
    let runs = lesson::find("kip-101")?.runs();
    assert!(runs[0].actions().take(10).eq(runs[1].actions().take(10)));
    let mut ends = Vec::new();
    for file in &runs {
        let text = file
            .run_on(&mut Harness::new(file.simulation(1)?), &RunOptions::default(), &mut |_| {})?
            .text;
        let count = text.lines().find(|line| line.starts_with("records:")).context("no count")?;
        ends.push((count.to_owned(), text.contains("ok: violated INV-I3")));
    }
    let count = |lost| format!("records: 2 acknowledged, {lost} lost, 0 duplicated");
    assert_eq!(ends, [(count(1), true), (count(0), false)]);
    Ok(())
}

#[test]
fn interleaved_playbacks_keep_their_own_bugs() -> Result<()> {
    let mut runs = Vec::new();
    for file in lesson::find("kip-101")?.runs() {
        runs.push((file.simulation(1)?, Playback::new(&file)));
    }
    while runs.iter().any(|(_, playback)| !playback.is_done()) {
        for (cluster, playback) in &mut runs {
            playback.step(cluster)?;
        }
    }
    let is_clean: Vec<bool> = runs.iter().map(|run| run.0.violations().is_empty()).collect();
    assert_eq!(is_clean, [false, true]);
    Ok(())
}

#[test]
fn pages_define_each_term_where_it_is_first_used() -> Result<()> {
    let pages = read(&parse(&sample("lesson.yaml")?)?, 1)?;
    let terms = |page: &Page| page.terms.iter().map(|it| it.term.clone()).collect::<Vec<_>>();
    assert_eq!(
        pages.iter().map(terms).collect::<Vec<_>>(),
        [&["leader", "unused"][..], &["ISR"], &[]]
    );
    assert_eq!((pages[0].panel, pages[1].panel), (None, Some(Panel::Epochs)));
    assert_eq!(pages[2].steps, ["stop 3"]);
    let reveal = pages[2].reveal.as_ref().context("no reveal")?;
    assert_eq!((reveal.chosen, reveal.answer, reveal.correct), (Some(0), 1, false));
    assert_eq!(reveal.observed, "ISR: {1, 2}");
    assert_eq!(reveal.feedback.as_deref(), Some("It leaves before it stops."));
    Ok(())
}

#[test]
fn elements_stay_hidden_until_shown_and_a_spotlight_lasts_one_page() -> Result<()> {
    let text = "
version: 1
title: t
cluster: {controllers: 1}
variants: [{name: a}, {name: b}]
topics: {t: {}}
steps:
  - {hide: [isr, 02, controller, epochs], variants: [a]}
  - explain: one
  - show: 3000
  - spotlight: isr
  - spotlight: lag
  - predict:
      question: two
      observe: log_end
      choices: [{text: a, value: 0, correct: true}, {text: b, value: 1}]
  - reveal: three
  - {hide: all, variants: [a]}
  - {show: [1, controller], variants: [a]}
  - {explain: four, variants: [a]}
";
    let pages = read(&parse(text)?, 1)?;
    let seen = |at: usize| [&pages[at].hidden, &pages[at].spotlight].map(|names| names.join(" "));
    assert_eq!(seen(0), ["2 3000 controller epochs isr", ""]);
    assert_eq!(seen(1), ["2 banner client-status epochs", "isr lag"]);
    assert_eq!(seen(2), ["2 epochs", ""]);
    let shown = ["1", "3000", "controller", "all", "2", "3", "legend"].map(|it| pages[3].shows(it));
    assert_eq!(shown, [true, true, true, true, false, false, false]);
    assert_eq!(seen(4), ["", ""], "a new variant shows everything");
    Ok(())
}

#[test]
fn a_file_without_element_steps_hides_only_what_predicts_an_answer() -> Result<()> {
    let pages = read(&parse(&sample("lesson.yaml")?)?, 1)?;
    let hidden: Vec<String> = pages.iter().map(|page| page.hidden.join(" ")).collect();
    assert_eq!(hidden, ["", "banner client-status lag", ""]);
    Ok(())
}

#[test]
fn a_stated_answer_that_the_run_contradicts_fails_in_both_runners() -> Result<()> {
    let text = sample("lesson.yaml")?.replace(", correct: true", "");
    let text = text.replace("stops.}", "stops., correct: true}");
    let expected = "test.yaml:20: the stated answer is \"All three\", but the run shows ISR: 1, 2, \
                    which matches \"The others\"";
    for error in [read(&parse(&text)?, 1).map(drop), run(&text, 1).map(drop)] {
        let error = format!("{:#}", error.expect_err("the answer is wrong"));
        assert!(error.contains(expected), "{error}");
    }
    Ok(())
}

#[test]
fn a_choice_is_compared_as_the_type_of_what_it_observes() {
    let produce = "produce: {topic: t, values: ['007']}";
    let refused = "produce: {topic: t, node: 2, values: [a], error: NOT_LEADER_OR_FOLLOWER}";
    for (observe, step, right, wrong) in [
        ("values", produce, "007", "7"),
        ("values", produce, "['007']", "0..9"),
        ("values", "heal", "[]", "a"),
        ("log_end", produce, "01", "2..9"),
        ("isr", "stop: 3", "[2, 1]", "[1, 2, 3]"),
        ("error", refused, "NotLeaderOrFollower", "none"),
    ] {
        let result = |stated: &str, other: &str| {
            let choices =
                format!("{{text: a, value: {stated}, correct: true}}, {{text: b, value: {other}}}");
            let predict =
                format!("predict: {{question: q, observe: {observe}, choices: [{choices}]}}");
            let head = "version: 1, title: t, topics: {t: {replicas: [[1, 2, 3]]}}";
            run(&format!("{{{head}, steps: [{predict}, {step}, reveal: r]}}"), 1)
        };
        result(right, wrong).unwrap_or_else(|error| panic!("{right}: {error:#}"));
        let error = format!("{:#}", result(wrong, right).expect_err(wrong));
        assert!(error.contains("which matches \"b\""), "{wrong}: {error}");
    }
}

#[test]
fn mistakes_in_a_lesson_are_found_before_it_runs() -> Result<()> {
    let text = sample("lesson.yaml")?;
    for (from, to, expected) in [
        (", correct: true", "", "0 choices are marked as correct"),
        ("\"1,2\"", "\"1,2,3\"", "an earlier choice also covers"),
        ("observe: isr", "observe: irs", "invalid value `irs`"),
        ("observe: isr", "observe: role\n      node: 7", "there is no broker 7"),
        ("- reveal:", "- explain:", "the question has no `reveal`"),
        ("- explain:", "- reveal:", "no question is open"),
        ("- stop: 3", "- {stop: 3, variants: [old]}", "unknown variant `old`"),
        ("- panel: epochs", "- hide: [isr, epoch]", "test.yaml:11:17: error: unknown element"),
        ("- panel: epochs", "- spotlight: high_watermark", "did you mean `high-watermark`?"),
        ("- panel: epochs", "- show: zzz", "expected a node id or one of: all, producer"),
        ("- panel: epochs", "- show: [4]", "there is no node 4"),
        ("- panel: epochs", "- hide:", "expected a list for `hide`"),
        ("- panel: epochs", "- panel: sequenc", "did you mean `sequence`?"),
        ("terms:", "variants: [{name: a}, {name: a}]\nterms:", "duplicate variant `a`"),
        ("terms:", "bugs: [no-epoch-fencin]\nterms:", "did you mean `no-epoch-fencing`?"),
        ("ISR: The in-sync replicas.", "ISR:", "expected text for `ISR`"),
    ] {
        let error = parse(&text.replace(from, to)).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
    Ok(())
}

#[test]
fn a_conclusion_replaces_the_failure_of_the_last_step_but_only_in_a_lesson() -> Result<()> {
    let text = sample("conclusion.yaml")?;
    let pages = read(&parse(&text)?, 1)?;
    let shown = pages.iter().map(|page| (page.text.as_str(), page.steps.join(", ")));
    let expected = [("Only the leader has a.", "a producer writes a"), ("Broker 2 lacks a.", "")];
    assert_eq!(Vec::from_iter(shown), expected.map(|(text, steps)| (text, steps.to_owned())));
    assert!(format!("{:#}", run(&text, 1).expect_err("the check fails")).contains("expected [a]"));
    let error = read(&parse(&text.replace("node: 2", "node: 1"))?, 1).expect_err("it passes");
    assert!(error.to_string().ends_with("the step after this conclusion does not fail"), "{error}");
    let other_action = text.replace("expect: {topic: t, node: 2, values: [a]}", "start: 2");
    for invalid in [format!("{text}  - heal\n"), format!("{text}    only: [real]\n"), other_action]
    {
        let error = parse(&invalid).expect_err(&invalid).to_string();
        assert!(error.contains("not followed by exactly one check"), "{error}");
    }
    assert!(read(&parse(&text.replace("hide: holds", "hide: all"))?, 1)?[0].shows("holds"));
    Ok(())
}

#[test]
fn a_run_prints_a_conclusion_only_once_its_check_has_failed() -> Result<()> {
    let text = sample("conclusion.yaml")?;
    let (file, mut lines) = (parse(&text)?, Vec::new());
    let mut cluster = Harness::new(file.simulation(1)?);
    let mut print = |line: &str| lines.push(line.to_owned());
    file.run_on(&mut cluster, &RunOptions::default(), &mut print).expect_err("the check fails");
    let failure = lines.iter().position(|line| line.contains("at test.yaml:12"));
    assert_eq!(lines[failure.context("no failure")? + 1], "   # Broker 2 lacks a.");
    let passed = run(&text.replace("node: 2", "node: 1"), 1)?;
    assert!(!passed.contains("Broker 2 lacks a."), "{passed}");
    Ok(())
}

#[test]
fn an_expected_violation_must_happen_and_needs_the_simulator() -> Result<()> {
    let text = format!("expect_violation: true\n{}", sample("lesson.yaml")?);
    for error in [read(&parse(&text)?, 1).map(drop), run(&text, 1).map(drop)] {
        let error = format!("{:#}", error.expect_err("the run is correct"));
        assert!(error.contains("no invariant was violated"), "{error}");
    }
    let error = parse(&text)?.check_backend(BackendKind::Real, false).expect_err("simulator only");
    assert!(error.to_string().contains("exist only in the simulator"), "{error}");
    Ok(())
}

#[test]
fn consumers_keep_their_positions_and_producers_their_transactions() -> Result<()> {
    let text = sample("clients.yaml")?;
    run_seeds(&text, 3)?;
    for (from, to, expected) in [
        ("  - await-poll", "  - await-poll\n  - await-poll", "no poll is pending"),
        ("abort: {transaction: tx}", "abort: {transaction: other}", "has no open transaction"),
        ("[d], transaction", "[d], acks: 1, transaction", "a transaction needs acks=all"),
        ("values: [a, b, c, d]", "values: [a]", "expected [a], actual [a, b, c, d]"),
    ] {
        let error = format!("{:#}", run(&text.replace(from, to), 1).expect_err(expected));
        assert!(error.contains(expected), "{error}");
    }
    Ok(())
}

#[test]
fn later_steps_use_the_results_of_earlier_ones() -> Result<()> {
    let text = sample("named-results.yaml")?;
    run_seeds(&text, 3)?;
    for (from, to, expected) in [
        ("start: $killed", "start: leader:orders", "add `as: NAME` to the step that stopped it"),
        ("$first.offset", "$killed.offset", "the result `killed` has no offset"),
        ("as: killed", "as: killed\n    only: [real]", "the step named `killed` was skipped"),
        ("$elected.controller_epoch", "$elected.controller_epoch+1", "controller_epoch: expected"),
        ("  - await-consume", "  - await-consume\n  - await-consume", "no consume is pending"),
    ] {
        let error = format!("{:#}", run(&text.replace(from, to), 1).expect_err(expected));
        assert!(error.contains(expected), "{error}");
    }
    Ok(())
}

#[test]
fn a_lesson_refers_to_the_node_that_a_role_killed() -> Result<()> {
    let file = parse(
        "
version: 1
title: restart
topics: {t: {replicas: [[2, 3]]}}
steps:
  - {kill: 'leader:t', as: old}
  - wait: {topic: t, not_leader: $old}
  - predict:
      question: Which role does it get?
      observe: role
      node: $old
      choices: [{text: a, value: leader}, {text: b, value: follower, correct: true}]
  - start: $old
  - wait: {topic: t, isr: [2, 3]}
  - reveal: It follows.
",
    )?;
    let page = read(&file, 1)?.pop().context("no page")?;
    assert_eq!(page.steps, ["start 2"]);
    assert_eq!(page.reveal.context("no reveal")?.observed, "role of broker 2: follower");
    Ok(())
}

#[test]
fn playback_compares_events_like_a_transcript() -> Result<()> {
    let play = |text: &str| -> Result<()> {
        let file = parse(text)?;
        let (mut cluster, mut playback) = (file.simulation(1)?, Playback::new(&file));
        while playback.step(&mut cluster)?.is_some() {}
        Ok(())
    };
    let text = sample("requests.yaml")?;
    play(&text)?;
    let error = play(&text.replace("append [0,1)", "append [0,2)")).expect_err("one record");
    assert!(format!("{error:#}").contains("actual [\"t-1: append [0,1)\"]"), "{error:#}");
    Ok(())
}

#[test]
fn written_files_parse_back_to_the_same_actions() -> Result<()> {
    for text in super::samples()? {
        let mut file = parse(&text)?;
        file.steps.retain(|step| !step.has_references());
        let mut draft = Draft::new(&file.title, file.cluster.clone());
        (draft.topics, draft.steps) = (file.topics.clone(), file.actions().cloned().collect());
        let copy = parse(&draft.to_yaml())?;
        assert_eq!((&copy.cluster, &copy.topics), (&file.cluster, &file.topics));
        assert_eq!(copy.actions().cloned().collect::<Vec<_>>(), draft.steps);
    }
    Ok(())
}

#[test]
#[allow(deprecated)]
fn any_text_survives_the_writer() -> Result<()> {
    let values = [
        "",
        "null",
        "~",
        "123",
        "1.10",
        "no",
        " a ",
        "a: b",
        "# c",
        "[x]",
        "\"'\\",
        "a\nb\r\t\0",
        "\u{7f}\u{85}\u{a0}\u{2028}\u{202e}\u{feff}\u{fffe}",
        "“é😀”",
        "<<",
        "*a",
        "---",
    ];
    let mut draft = Draft::new("a: \"title\"", ClusterSetup::default());
    draft.steps = vec![
        testkit::model::action::CreateTopic::new("null").into(),
        Action::produce("null", &values),
    ];
    (draft.seed, draft.bugs) = (Some(u64::MAX), vec![Bug::UncleanLeaderUnasked]);
    draft.expect_violation = true;
    let file = parse(&draft.to_yaml())?;
    assert_eq!(file.actions().cloned().collect::<Vec<_>>(), draft.steps);
    assert_eq!((file.title, file.seed, file.bugs), (draft.title, draft.seed, draft.bugs));
    assert!(file.expect_violation);
    Ok(())
}

#[test]
fn only_the_labs_caption_names_partition_0_of_several() -> Result<()> {
    let pages = read(&lesson::find("keys-and-partitions")?, 1)?;
    let mut reveals = pages.into_iter().filter_map(|page| page.reveal);
    let reveal = reveals.find(|it| it.observed == "log of broker 1: c, e, g").context("no page")?;
    let caption = &serde_json::to_value(reveal)?["caption"];
    assert_eq!(caption, "log of broker 1 for partition 0: c, e, g");
    Ok(())
}
