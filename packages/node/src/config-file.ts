// Passes configuration in a private file, because other users can see a process's arguments.

import { randomUUID } from "node:crypto";
import { rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

/** Calls `start` with the options that pass `config`, and then removes their file. */
export async function withConfigFile<T>(
  config: Record<string, string>,
  start: (options: string[]) => Promise<T>,
): Promise<T> {
  const lines = Object.entries(config).map(([key, value]) => `${escape(key)}=${escape(value)}\n`);
  if (lines.length === 0) return start([]);
  const path = join(tmpdir(), `highwater-${randomUUID()}.properties`);
  try {
    writeFileSync(path, lines.join(""), { flag: "wx", mode: 0o600 });
    return await start([`--config-file=${path}`]);
  } finally {
    rmSync(path, { force: true });
  }
}

/** Escapes the characters that have a meaning in a properties file. */
function escape(text: string): string {
  return text.replace(
    /[\p{Cc} \\=:#!]/gu,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
