// Operates the page as a user does.

import { expect } from "@playwright/test";

export class LabPage {
  constructor(page) {
    this.page = page;
    this.sentence = page.locator(".sentence");
    this.clock = page.locator(".clock");
    this.dialog = page.getByRole("dialog");
    this.lesson = page.locator(".lesson");
  }

  button(name, scope = this.page) {
    return scope.getByRole("button", { name, exact: true });
  }

  run(letter) {
    return this.page.getByRole("region", { name: `Run ${letter}` });
  }

  broker(id, scope = this.page) {
    return scope.getByRole("group", { name: `Broker ${id}`, exact: true });
  }

  /** The cell or ghost whose description matches. */
  record(id, description, scope = this.page) {
    return this.broker(id, scope).getByRole("img", { name: description });
  }

  counter(name, scope = this.page) {
    return scope.locator(`.counters .${name} b`);
  }

  /** Waits until the user's commands have finished. */
  async idle() {
    await this.page.waitForFunction(() => document.querySelector("main")?.ariaBusy === "false");
  }

  /** Opens an address. From the first screen, it goes on to free play. */
  async goto(url) {
    await this.page.goto(url);
    await this.idle();
    if (await this.button("Free play").count()) await this.click("Free play");
  }

  async click(name, scope) {
    await this.button(name, scope).click();
    await this.idle();
  }

  /** Opens the default cluster and pauses it, so that the machine's speed does not matter. */
  async openPaused(url) {
    await this.goto(url);
    await this.click("Pause");
  }

  /** Opens a view of the inspector, which a lesson keeps in a menu. */
  async inspect(name) {
    if (await this.button("More").count()) await this.menu(this.button("More"), name);
    else await this.click(name, this.page.getByRole("contentinfo"));
  }

  async openLesson(url, id, parameters = "") {
    await this.page.goto("about:blank");
    await this.goto(`${url}/#lesson=${id}${parameters}`);
  }

  async reload() {
    await this.page.reload();
    await this.idle();
  }

  async press(...keys) {
    for (const key of keys) {
      await this.page.keyboard.press(key);
      await this.idle();
    }
  }

  async menu(opener, item) {
    await opener.click();
    await this.page.getByRole("menu").getByText(item, { exact: true }).click();
    await this.idle();
  }

  async fault(id, item, scope) {
    await this.menu(this.broker(id, scope).locator(".card"), item);
  }

  async produce(value, acks = "all") {
    await this.click(acks, this.page.getByRole("group", { name: "acks" }));
    await this.page.getByLabel("Record value").fill(value);
    await this.click("Produce");
  }

  /** Steps forward until the locator matches something. */
  async stepUntil(locator) {
    for (let steps = 0; steps < 120 && (await locator.count()) === 0; steps++) {
      await this.page.keyboard.press("Shift+ArrowRight");
      await this.idle();
    }
    await expect(locator.first()).toBeVisible({ timeout: 5000 });
  }

  /** Takes the suggested action, and steps to where the high watermark waits for broker 3. */
  async stall() {
    await this.click("Cut off broker 3 and produce");
    await this.stepUntil(this.record(2, /^Offset 3: m3.*not known here to be committed/));
    await this.stepUntil(this.sentence.filter({ hasText: "waiting for broker 3" }));
  }

  async openFile(name, contents) {
    await this.page
      .locator("#file")
      .setInputFiles({ name, mimeType: "text/plain", buffer: Buffer.from(contents) });
    await this.idle();
  }

  async shareLink() {
    await this.click("Share");
    const link = await this.dialog.getByLabel("Link").inputValue();
    await this.click("Close");
    return link;
  }

  /** What the page says about the run at this moment, for comparison with another page. */
  async picture() {
    const logs = this.page.locator(".log [role=img]");
    return {
      text: await this.page
        .locator(".clock, .sentence, .state, .counters, .badges")
        .allTextContents(),
      logs: await logs.evaluateAll((elements) => elements.map((element) => element.ariaLabel)),
    };
  }

  /** Skips the animation, and returns the kind of the lesson's page. */
  async lessonPage() {
    for (;;) {
      await this.idle();
      const [, kind] = (await this.lesson.getAttribute("data-page")).split(" ");
      if (kind !== "running") return kind;
      await this.page.keyboard.press("End");
    }
  }

  /**
   * Reads the open lesson to its end or its challenge, calling `visit` on each page. It rotates
   * through the choices.
   */
  async completeLesson(visit = () => {}) {
    const score = { asked: 0, right: 0 };
    let predicted;
    for (let kind; (kind = await this.lessonPage()) !== "done";) {
      if (kind === "question") {
        const choices = this.lesson.locator(".choice");
        await expect(this.button("Run and reveal", this.lesson)).toBeDisabled();
        const choice = choices.nth(score.asked++ % (await choices.count()));
        predicted = await choice.textContent();
        await choice.click();
        await expect(choice).toHaveAttribute("aria-pressed", "true");
      } else if (kind === "reveal") {
        const correct = predicted === (await this.lesson.locator(".answer").textContent());
        await expect(this.lesson.locator(".verdict")).toHaveText(correct ? "Correct" : "Not quite");
        score.right += Number(correct);
      }
      await visit(kind);
      if (kind === "challenge") return score;
      await this.button(kind === "question" ? "Run and reveal" : "Continue", this.lesson).click();
    }
    await expect(this.lesson).toContainText(`You predicted ${score.right} of ${score.asked}`);
    return score;
  }

  /** Checks that neither the page nor a board scrolls, and that the bars fit in the window. */
  async expectToFit() {
    const overflowing = () =>
      [
        ...document.querySelectorAll(
          "html, .header:not(.hidden-label), .playback, .stage, .board-scroll, .lesson, .lesson-body",
        ),
      ]
        .filter(
          (element) =>
            element.scrollHeight > element.clientHeight + 2 ||
            element.scrollWidth > element.clientWidth + 2,
        )
        .map((element) => element.className || element.tagName);
    await expect.poll(() => this.page.evaluate(overflowing), { timeout: 10_000 }).toEqual([]);
  }
}
