// Every test fails on a script error, a CSP violation or a request to another host.

import { test as base, expect } from "@playwright/test";
import { LabPage } from "./lab-page.js";
import { serve } from "./processes.js";

export { expect };

export const test = base.extend({
  /** The address of `highwater lab`. */
  simulator: [
    async ({}, use) => {
      const server = await serve("lab");
      await use(server.url);
      await server.stop();
    },
    { scope: "worker" },
  ],

  lab: async ({ page, context }, use) => {
    const problems = [];
    context.on("weberror", (error) => problems.push(error.error().stack));
    context.on("console", (message) => {
      if (/Content.Security.Policy/i.test(message.text())) problems.push(message.text());
    });
    context.on("request", (request) => {
      const { protocol, hostname, href } = new URL(request.url());
      if (/^(http|ws)/.test(protocol) && hostname !== "127.0.0.1")
        problems.push(`requested ${href}`);
    });
    await use(new LabPage(page));
    expect(problems).toEqual([]);
  },
});

/** A scenario file with one replicated partition. */
export function scenario(title, ...steps) {
  const head = `version: 1\ntitle: ${JSON.stringify(title)}\ncluster: {preset: fast}\n`;
  return `${head}topics:\n  orders: {replicas: [[1, 2, 3]]}\nsteps:\n${steps.map((step) => `  - ${step}\n`).join("")}`;
}

/** Loses the acknowledged record `doomed`. */
export const LOSING_STEPS = [
  "produce: {topic: orders, values: [a, b]}",
  "isolate: 1",
  "produce: {topic: orders, acks: 1, node: 1, values: [doomed]}",
  "wait: {topic: orders, leader: 2}",
  "heal",
  "wait: {topic: orders, isr: [1, 2, 3]}",
  "expect: {topic: orders, lost: [doomed]}",
];

export const MARKUP = `<img src=x onerror=alert(1)></script><b>x`;
