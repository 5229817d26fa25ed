// The token of the control API.

import { readFileSync } from "node:fs";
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
