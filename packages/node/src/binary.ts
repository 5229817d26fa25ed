// Finds the binary, by default in the package for this platform.

import { wrongType } from "./arguments";
import { HighwaterError } from "./errors";

/** The platforms that releases cover. */
const PLATFORMS = ["darwin-arm64", "linux-arm64", "linux-x64"];

/** Returns `given`, HIGHWATER_BIN or the bundled binary, in that order. */
export function findBinary(given: string | undefined): string {
  const binary = given || process.env.HIGHWATER_BIN || bundledBinary();
  if (typeof binary !== "string") throw wrongType("binary", "a string", binary);
  return binary;
}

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
