import { defineConfig } from "vitest/config";

// A client's retries can take longer than Vitest's default of five seconds.
export default defineConfig({ test: { testTimeout: 60_000 } });
