// The token of the control API.

import { readFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { wrongType } from "./arguments";
import { HighwaterError } from "./errors";

/** Returns `token`, or else the token that the `highwater` command would use. */
export function resolveToken(token: string | undefined): string | undefined {
  token ??= process.env.HIGHWATER_CONTROL_TOKEN;
  const file = process.env.HIGHWATER_CONTROL_TOKEN_FILE;
  if (token === undefined && file !== undefined) {
    try {
      token = readFileSync(file, "utf8");
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      throw new HighwaterError(`HIGHWATER_CONTROL_TOKEN_FILE: cannot read the file: ${code}`);
    }
  }
  if (token !== undefined && typeof token !== "string") throw wrongType("token", "a string", token);
  token = token?.trim();
  if (token !== undefined && !/^[!-~]{1,1024}$/.test(token)) {
    throw new HighwaterError("invalid token; use 1 to 1024 ASCII letters, digits or punctuation");
  }
  return token;
}

/** Returns the token in the URL that `up --lab` prints, if it has one. */
export function tokenInUrl(address: string | number | URL): string | undefined {
  return /\?token=(\w+)/.exec(String(address))?.[1];
}

/** Returns the token that this user's cluster at `address` has generated, if there is one. */
export function generatedToken(address: string): string | undefined {
  try {
    const state = process.env.XDG_STATE_HOME || join(homedir(), ".local/state");
    return resolveToken(readFileSync(join(state, "highwater/tokens", address), "utf8"));
  } catch {
    return undefined;
  }
}
