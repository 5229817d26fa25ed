// Finds the binary in the package for this platform.

import { HighwaterError } from "./errors";

/** The platforms that releases cover. */
const PLATFORMS = ["darwin-arm64", "linux-arm64", "linux-x64"];

export function bundledBinary(): string {
  const platform = `${process.platform}-${process.arch}`;
  const name = `highwater-testkit-${platform}`;
  try {
    return require.resolve(`${name}/bin/highwater`);
  } catch {
    throw new HighwaterError(
      PLATFORMS.includes(platform)
        ? `the Highwater binary is in the package ${name}, which is not installed. Install it ` +
            "beside highwater-testkit, and do not omit optional dependencies."
        : `highwater-testkit has no binary for ${platform}, only for ${PLATFORMS.join(", ")}. ` +
            "On Linux or macOS, build Highwater and set HIGHWATER_BIN to its path.",
    );
  }
}
