// Compares the installed declarations with those of each release, with TypeScript's own checker.

import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import * as highwater from "highwater-testkit";
import ts from "@typescript/typescript6";
import { expect, test } from "vitest";

const RELEASES = ["98c5ad4c", "56e54265", "4f2d64c7"];
const CURRENT = resolve("node_modules/highwater-testkit/lib/index.d.ts");
/** Programs read these types, and construct the others. */
const RESULTS = ["Outcome", "Snapshot", "StoredRecord"];

/** The exports and members of `releasedFile` that a program could not use as before. */
function incompatibilities(releasedFile: string): string[] {
  const options = { strict: true, target: ts.ScriptTarget.ES2022, types: [] };
  const host = ts.createCompilerHost(options);
  // Private members would make every class incompatible with its other copy.
  host.readFile = (path) => readFileSync(path, "utf8").replaceAll("#private;", "");
  const program = ts.createProgram([releasedFile, CURRENT], options, host);
  const checker = program.getTypeChecker();
  const typeOf = (symbol: ts.Symbol) => checker.getTypeOfSymbol(symbol);
  const fits = (from: ts.Type, to: ts.Type) => checker.isTypeAssignableTo(from, to);
  const isOptional = (symbol: ts.Symbol) => (symbol.flags & ts.SymbolFlags.Optional) !== 0;
  const isRequired = (parameter: ts.Symbol) =>
    !checker.isOptionalParameter(parameter.valueDeclaration as ts.ParameterDeclaration);
  const isPublic = ({ declaration }: ts.Signature) =>
    !declaration || !(ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.Private);

  function exportsOf(file: string): Map<string, ts.Symbol> {
    const module = checker.getSymbolAtLocation(program.getSourceFile(file)!)!;
    const target = (it: ts.Symbol) =>
      it.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(it) : it;
    return new Map(checker.getExportsOfModule(module).map((it) => [it.name, target(it)]));
  }

  // Assignability alone would let a method's parameter narrow or disappear.
  function acceptsEveryCall(old: ts.Signature, now: ts.Signature): boolean {
    const before = old.parameters;
    return (
      isPublic(now) &&
      fits(now.getReturnType(), old.getReturnType()) &&
      before.every(
        (it, at) => now.parameters[at] && fits(typeOf(it), typeOf(now.parameters[at])),
      ) &&
      now.parameters.filter(isRequired).length <= before.filter(isRequired).length
    );
  }

  function keepsValue(old: ts.Type, now: ts.Type): boolean {
    // `actionNames` may grow.
    if (checker.isTupleType(old)) return fits(old.getNumberIndexType()!, now.getNumberIndexType()!);
    const signatures = (it: ts.Type) => [...it.getCallSignatures(), ...it.getConstructSignatures()];
    // The type parameters of two generic signatures are unrelated until the checker unifies them.
    if (signatures(old).every((it) => it.typeParameters)) return fits(now, old);
    return signatures(old)
      .filter(isPublic)
      .every((it) => signatures(now).some((other) => acceptsEveryCall(it, other)));
  }

  function changedMembers(name: string, old: ts.Type, now: ts.Type, isInput: boolean): string[] {
    const changed = old.getProperties().filter((before) => {
      const after = now.getProperties().find((it) => it.escapedName === before.escapedName);
      if (!after) return true;
      if (!isInput) return !keepsValue(typeOf(before), typeOf(after));
      return !fits(typeOf(before), typeOf(after)) || (isOptional(before) && !isOptional(after));
    });
    // `Actions` has a member for each action, and no program constructs it.
    const required = isInput && name !== "Actions" ? now.getProperties() : [];
    const added = required.filter((it) => !isOptional(it) && !old.getProperty(it.name));
    return [...changed, ...added].map((it) => `${name}.${it.name}`);
  }

  const [released, current] = [exportsOf(releasedFile), exportsOf(CURRENT)];
  expect([...released.keys()]).toContain("Cluster");
  return [...released].flatMap(([name, old]) => {
    const now = current.get(name);
    if (!now) return [name];
    const isValue = (old.flags & ts.SymbolFlags.Value) !== 0;
    if (isValue && !(name in highwater && keepsValue(typeOf(old), typeOf(now)))) return [name];
    const [before, after] = [old, now].map((it) => checker.getDeclaredTypeOfSymbol(it));
    if (old.flags & ts.SymbolFlags.TypeAlias) return fits(before, after) ? [] : [name];
    if (!isValue) return changedMembers(name, before, after, !RESULTS.includes(name));
    if (!(old.flags & ts.SymbolFlags.Class)) return [];
    const statics = changedMembers(name, typeOf(old), typeOf(now), false);
    return [...statics, ...changedMembers(name, before, after, false)];
  });
}

test.for(RELEASES)("programs written for %s still compile", (release) => {
  const file = join(process.env.HIGHWATER_RELEASED!, release, "packages/node/index.d.ts");
  expect(incompatibilities(file)).toEqual([]);
});
