// Packs the client and the binary's platform package. tools/release/packages runs this in an empty
// directory, and describes the binary in the environment.

import { execFileSync } from "node:child_process";
import { chmodSync, cpSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

const source = fileURLToPath(new URL("..", import.meta.url));
const manifest = JSON.parse(readFileSync(join(source, "package.json"), "utf8"));

/** @param {string} name */
function setting(name) {
  const value = process.env[`HIGHWATER_${name}`];
  if (!value) throw new Error(`HIGHWATER_${name} is not set; run tools/release/packages node`);
  return value;
}

/**
 * @param {string} directory
 * @param {object} fields The package's manifest.
 */
function pack(directory, fields) {
  writeFileSync(join(directory, "package.json"), `${JSON.stringify(fields, null, 2)}\n`);
  cpSync(join(source, "../../LICENSE"), join(directory, "LICENSE"));
  const command = ["pack", "--loglevel=warn", "--pack-destination", setting("DIST")];
  const file = execFileSync("npm", command, { cwd: directory, encoding: "utf8" });
  console.log(join(setting("DIST"), file.trim()));
}

const version = setting("VERSION");

const [system, machine] = setting("PLATFORM").split("-");
const os = system === "macos" ? "darwin" : system;
const cpu = machine === "aarch64" ? "arm64" : "x64";
cpSync(setting("BINARY"), "platform/bin/highwater", { dereference: true });
chmodSync("platform/bin/highwater", 0o755);
pack("platform", {
  name: `${manifest.name}-${os}-${cpu}`,
  version,
  description: `The binary of ${manifest.name} for ${os} on ${cpu}`,
  license: manifest.license,
  os: [os],
  cpu: [cpu],
  // Yarn cannot run a binary from inside its zip files.
  preferUnplugged: true,
  // npm refuses to publish a private package.
  ...(setting("PORTABLE") !== "true" && { private: true }),
});

// The client depends on the platform packages that have been built. A dependency that exists nowhere
// would break `npm ci` in a project that installs from these files, even though it is optional.
const suffix = `-${version}.tgz`;
const platforms = readdirSync(setting("DIST"))
  .filter((file) => file.startsWith(`${manifest.name}-`) && file.endsWith(suffix))
  .map((file) => file.slice(0, -suffix.length))
  .filter((name) => name !== manifest.name);

const tsc = join(source, "node_modules/.bin/tsc");
execFileSync(tsc, ["--project", source, "--outDir", resolve("build")], { stdio: [0, 2, 2] });
cpSync("build/src", "client/lib", { recursive: true });
cpSync(join(source, "README.md"), "client/README.md");
pack("client", {
  name: manifest.name,
  version,
  ...manifest,
  private: undefined,
  scripts: undefined,
  devDependencies: undefined,
  optionalDependencies: Object.fromEntries(platforms.map((name) => [name, version])),
});
