// The first screen, quizzes, presenting, lesson links, challenges and small screens.

import { mkdir, writeFile } from "node:fs/promises";
import { MARKUP, expect, scenario, test } from "./fixtures.js";
import { LabPage } from "./lab-page.js";
import { serve } from "./processes.js";

const QUESTION = `predict: {question: "Who leads?\\nThink first.", observe: leader, choices: [
      {text: Broker 1, value: 1, feedback: "It is down.\\nIt cannot lead."},
      {text: Broker 2, value: 2, correct: true}, {text: Broker 3, value: 3}]}`;

/** Its pages are a narration, a question, its reveal and a narration. */
function quiz(...beforeQuestion) {
  const steps = [
    "produce: {topic: orders, values: [a]}",
    'explain: "First line.\\nSecond line."',
    "kill: 1",
    "wait: {topic: orders, leader: 2}",
    ...beforeQuestion,
    QUESTION,
    "reveal: The next replica leads.",
    "explain: The end.",
  ];
  const terms = 'terms: {line: "One.\\nTwo."}';
  return `${scenario("Own quiz", ...steps)}description: Broker 2 takes over.\n${terms}\n`;
}

const CHALLENGE = scenario(
  "Own challenge",
  `challenge: {goal: "Make broker 2 lead.\\nAny way.", hint: ${JSON.stringify(MARKUP)},
      controls: [produce, kill], condition: {topic: orders, leader: 2}, success: It was next.,
      solution: [{kill: 1}, {wait: {topic: orders, leader: 2}}]}`,
);

async function openText(lab, url, text) {
  await lab.page.goto(url);
  await lab.idle();
  await lab.openFile("own.yaml", text);
  await lab.lessonPage();
}

/** Presses a key, and expects the page that it leads to. */
async function turn(lab, key, page) {
  await lab.press(key);
  await lab.lessonPage();
  await expect(lab.lesson).toHaveAttribute("data-page", page);
}

test("the first screen offers the basics beside free play", async ({ lab, page, simulator }) => {
  const heading = page.getByRole("heading", { name: /Kafka replication/ });
  await page.goto(simulator);
  await expect(heading).toBeInViewport();
  await expect(page.getByRole("heading", { name: "Challenges" })).toBeVisible();
  await lab.click("Start with the basics");
  await expect(lab.lesson.locator(".eyebrow")).toHaveText("Basics 1 of 3");
  for (const name of ["Compare", "Export", "Fork", "Internals"])
    await expect(lab.button(name)).toHaveCount(0);

  await page.goBack();
  await expect(heading).toBeVisible();
  await lab.click("Free play");
  await lab.reload();
  await expect(lab.sentence).toContainText("High watermark is 3");
});

test("nothing around a question gives its answer away", async ({ lab, page, simulator }) => {
  const commentary = page.locator(".latest, .mark, .inspector");
  await openText(lab, simulator, quiz());
  await lab.inspect("Events");
  await expect(page.locator(".latest")).toBeVisible();

  await turn(lab, "PageDown", "2 question");
  await expect(commentary).toHaveCount(0);
  await lab.press("i", "s");
  await expect(commentary).toHaveCount(0);
  await expect(page.locator("main > [aria-live]")).toBeEmpty();
  expect(await page.content()).not.toContain("takes over");
  await lab.click("More");
  await expect(page.getByRole("menuitem")).toHaveText([/^Experiment/]);
  await lab.press("Escape");

  await turn(lab, "PageDown", "3 reveal");
  await expect(page.locator("main > [aria-live]")).not.toBeEmpty();
  await turn(lab, "PageUp", "2 question");
  await expect(commentary).toHaveCount(0);

  await lab.openFile("panel.yaml", quiz("panel: epochs"));
  await turn(lab, "PageDown", "2 question");
  await expect(page.getByRole("tab")).toHaveText(["Epochs"]);
});

test("what a lesson hides stays out of a record's details and of the summary", async ({
  lab,
  page,
  simulator,
}) => {
  const steps = ["produce: {topic: orders, values: [a]}", "hide: all", "show: 1", "explain: One."];
  await openText(lab, simulator, scenario("Hidden", ...steps));
  await lab.record(1, /^Offset 0/).click();
  await expect(lab.dialog).toContainText("In the log");
  await expect(lab.dialog).not.toContainText(/committed|acknowledged|Leader epoch/i);
  await lab.press("Escape");

  await turn(lab, "PageDown", "1 done");
  await expect(lab.broker(2)).toHaveCount(0);
  await expect(page.getByText("ISR")).toHaveCount(0);
  await lab.click("Experiment", lab.lesson);
  await expect(lab.broker(2)).toBeVisible();
});

test("a lesson with a wrong answer stops, and is not called complete", async ({
  lab,
  page,
  simulator,
}) => {
  await openText(lab, simulator, quiz().replace("observe: leader", "observe: log_end"));
  await turn(lab, "PageDown", "2 question");
  await lab.press("b");
  await turn(lab, "PageDown", "2 done");
  await expect(lab.lesson).toContainText(/has stopped.*the stated answer is "Broker 2"/);
  await expect(page.locator("body")).not.toContainText(/Lesson complete|not a question/);
});

test("keys turn pages, and a reload keeps the page and the predictions", async ({
  lab,
  simulator,
}) => {
  const [pressed, verdict] = ["[aria-pressed=true]", ".verdict"].map((it) =>
    lab.lesson.locator(it),
  );
  await openText(lab, simulator, quiz());
  await turn(lab, "ArrowRight", "2 question");
  await turn(lab, "PageDown", "3 reveal");
  await expect(verdict).toHaveText("The answer");
  await turn(lab, "ArrowLeft", "2 question");
  await lab.press("c", "b");
  await lab.reload();
  await expect(pressed).toHaveText("Broker 2");
  await turn(lab, "ArrowRight", "3 reveal");
  await turn(lab, "ArrowRight", "4 narration");
  await turn(lab, "ArrowRight", "4 done");

  await lab.reload();
  await expect(lab.lesson).toContainText("You predicted 1 of 1");
  await lab.click("Back");
  await turn(lab, "PageUp", "3 reveal");
  await expect(verdict).toHaveText("Correct");
});

test("presenter mode has large type, and stays after a reload", async ({
  lab,
  page,
  simulator,
}) => {
  const size = () =>
    lab.lesson.locator(".lesson-body").evaluate((it) => parseFloat(getComputedStyle(it).fontSize));
  const steps = ["explain: Short.", `explain: ${"A long page goes on. ".repeat(45)}`];
  await openText(lab, simulator, scenario("Long", ...steps));
  const normal = await size();
  await lab.click("Present");
  await lab.reload();
  expect(await size()).toBeGreaterThan(normal * 1.25);
  await expect(lab.button("Share")).toHaveCount(0);
  await turn(lab, "PageDown", "2 narration");
  await lab.expectToFit();

  await lab.press("z");
  await expect(page).not.toHaveURL(/present/);
  await expect(lab.button("Share")).toBeVisible();
  await lab.expectToFit();
});

test("every line break in a lesson starts a paragraph", async ({ lab, simulator }) => {
  const texts = (selector) => expect(lab.lesson.locator(selector));
  await openText(lab, simulator, quiz());
  await texts(".narration p").toHaveText(["First line.", "Second line."]);
  await texts(".terms p").toHaveText(["One.", "Two."]);
  await turn(lab, "PageDown", "2 question");
  await texts(".narration p").toHaveText(["Who leads?", "Think first."]);
  await lab.press("a");
  await turn(lab, "PageDown", "3 reveal");
  await texts(".asked p").toHaveText(["Who leads?", "Think first."]);
  await texts(".outcome.wrong").toContainText("You predicted: Broker 1");
  await texts(".outcome.wrong .feedback").toHaveText(["It is down.", "It cannot lead."]);
  await texts(".narration p").toHaveText([/next replica/]);
});

test("a teacher's lesson is shared with its text and page", async ({
  lab,
  page,
  context,
  simulator,
}, info) => {
  await mkdir(info.outputPath("lessons"));
  await writeFile(info.outputPath("lessons/own.yaml"), quiz());
  const server = await serve("lab", "--lessons", info.outputPath("lessons"));
  try {
    // Browsers give no clipboard API to a page from another computer over plain HTTP.
    await page.addInitScript(() => delete Navigator.prototype.clipboard);
    await page.goto(server.url);
    await expect(page.locator(".tile-number").nth(1)).toHaveText("1");
    await page.locator(".tile", { hasText: "Own quiz" }).click();
    await lab.lessonPage();
    await turn(lab, "PageDown", "2 question");
    await lab.press("b");
    await lab.click("Share");
    await lab.click("Copy");
    await expect(lab.button("Copied")).toBeVisible();
    const { hash } = new URL(await lab.dialog.getByLabel("Link").inputValue());

    const student = new LabPage(await context.newPage());
    await student.goto(`${simulator}/${hash}`);
    await expect(student.lesson).toContainText("Who leads?");
    await expect(student.lesson.locator("[aria-pressed=true]")).toHaveCount(0);
    await turn(student, "PageUp", "1 narration");
    await student.goto(await student.shareLink());
    await student.reload();
    await expect(student.lesson).toContainText("Second line.");
  } finally {
    await server.stop();
  }
});

test("a lesson on the command line skips the first screen, and keeps its page", async ({
  lab,
  page,
}, info) => {
  await writeFile(info.outputPath("own.yaml"), quiz());
  const server = await serve("lab", info.outputPath("own.yaml"));
  try {
    await page.goto(server.url);
    await lab.lessonPage();
    await turn(lab, "PageDown", "2 question");
    await lab.reload();
    await expect(lab.lesson).toContainText("Who leads?");
  } finally {
    await server.stop();
  }
});

test("a challenge has only its controls, and is checked again from a link", async ({
  lab,
  page,
  context,
  simulator,
}) => {
  await openText(lab, simulator, CHALLENGE);
  await lab.click("Pause");
  await expect(lab.lesson.locator(".goal p")).toHaveText(["Make broker 2 lead.", "Any way."]);
  await expect(lab.lesson).not.toContainText(MARKUP);
  await lab.click("Show a hint");
  await expect(lab.lesson).toContainText(MARKUP);
  await expect(page.locator(".controls .button")).toHaveText(["Produce"]);
  await expect(lab.lesson).toContainText("Allowed actions: Produce, Crash.");

  await lab.fault(1, "Crash");
  await lab.stepUntil(lab.lesson.filter({ hasText: "Solved" }));
  await expect(lab.lesson).toContainText("It was next.");
  const teacher = new LabPage(await context.newPage());
  await teacher.goto(await lab.shareLink());
  await expect(teacher.lesson).toContainText("Solved");
  await teacher.page.close();

  await lab.click("Start again");
  await expect(lab.lesson).toContainText("Your goal");
  await expect(lab.broker(1)).not.toContainText("Down");
});

for (const [width, height] of [
  [390, 844],
  [820, 1180],
]) {
  test.describe(`at ${width} px`, () => {
    test.use({ viewport: { width, height }, hasTouch: true });

    test("a lesson can be read by touch", async ({ lab, page, simulator }) => {
      const expectUsable = async () => {
        expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(width);
        const buttons = page.locator("header, .hero, .lesson, footer").getByRole("button");
        for (const button of await buttons.all()) {
          const box = await button.boundingBox();
          expect(Math.min(box.width, box.height), await button.textContent()).toBeGreaterThan(43);
        }
      };
      await page.goto(simulator);
      await lab.idle();
      await expectUsable();
      await openText(lab, simulator, quiz());
      await lab.completeLesson(async () => {
        await expectUsable();
        await expect(lab.lesson.locator(".primary")).toBeInViewport({ ratio: 1 });
        await expect(lab.lesson.locator(".narration").last()).toBeInViewport({ ratio: 1 });
        await lab.broker(2).locator(".card").tap({ trial: true });
      });

      await lab.openFile(
        "panel.yaml",
        scenario("Panel", "panel: epochs", "explain: See the table."),
      );
      const [panel, text] = [page.locator(".inspector"), lab.lesson];
      await expect(panel).toBeInViewport({ ratio: 0.99 });
      const { y, height } = await panel.boundingBox();
      expect(y + height).toBeLessThanOrEqual((await text.boundingBox()).y);
    });
  });
}
