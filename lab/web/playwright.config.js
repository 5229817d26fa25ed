import { defineConfig } from "@playwright/test";
import { launchOptions } from "./tests/processes.js";

export default defineConfig({
  testDir: "tests",
  outputDir: "../../target/playwright",
  fullyParallel: true,
  forbidOnly: true,
  workers: 2,
  reporter: "list",
  // Generous limits, because a debug build on a busy machine is slow. No test measures time.
  timeout: 240_000,
  expect: { timeout: 45_000 },
  use: {
    launchOptions: launchOptions(),
    viewport: { width: 1280, height: 720 },
    actionTimeout: 45_000,
    screenshot: "only-on-failure",
  },
});
