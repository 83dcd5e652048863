import type { SourceFile } from "./source_files.ts";

/** A longer file needs an exception, which is justified only if it holds a single concept such as one algorithm. */
export const FILE_LINES_MAX = 1_000;
export const FUNCTION_LINES_MAX = 70;
export const LINE_COLUMNS_MAX = 140;

const BANNED_NAME = /(?:^|_)(?:utils?|helpers?|common|misc)(?:_|\.|$)/;
/** Paraphrases of standard terms, which identifiers and file names must not contain. */
const STANDARD_TERMS: Readonly<Record<string, string>> = {
  answer: "response or result",
  refusal: "rejection",
  refuse: "reject",
  mend: "repair",
  stranger: "unauthenticated client",
  rights: "permissions or ACLs",
  keeper: "controller or reconciler",
  newcomer: "joining node",
  allowance: "quota",
  anew: "again or reset",
};
/** Built from parts so that this file does not match its own pattern. */
const UNFINISHED = new RegExp(`\\b(?:${["TO" + "DO", "FIX" + "ME", "XX" + "X"].join("|")})\\b|@ts-${"ignore"}`);
/** References to documents outside the repository. State the rule instead, or cite a KIP, an RFC or a paper. */
const CITED = /\bfacts [A-Z]?\d|\bseed-[A-Z]\d|\bprotocol notes\b|\breliability §|\bdesign (?:D\d|§)/i;
const CONTROL = /^(?:if|for|while|switch|catch|do|else|try|return|throw|await|new|super|with)\b/;
const MODIFIERS = String.raw`(?:(?:export|default|public|private|protected|static|override|async|get|set)\s+)*`;
const METHOD = new RegExp(String.raw`^${MODIFIERS}\*?[#\w$\[\].]+\s*(?:<[^()]*>)?\(.*$`);

export function lineCount(text: string): number {
  return text.split("\n").length - (text.endsWith("\n") ? 1 : 0);
}

/** Checks a file's name and lines. Returns violations as `path:line problem`. */
export function findStyleViolations({ path, text }: SourceFile): string[] {
  const found: string[] = [];
  const name = path.slice(path.lastIndexOf("/") + 1);
  if (BANNED_NAME.test(name)) found.push(`${path} has a generic name`);
  if (!/^[a-z0-9_]+(?:\.[a-z0-9_]+)*$/.test(name)) found.push(`${path} is not in snake_case`);
  text.split("\n").forEach((line, index) => {
    if (line.includes("\t")) found.push(`${path}:${index + 1} has a tab`);
    if (line.length > LINE_COLUMNS_MAX) found.push(`${path}:${index + 1} has ${line.length} columns`);
    if (CITED.test(line)) found.push(`${path}:${index + 1} cites a document outside the repository`);
    if (UNFINISHED.test(line)) found.push(`${path}:${index + 1} marks unfinished work`);
  });
  return found;
}

/** Finds nonstandard terms in a file's name and in the names that it declares. */
export function findNonstandardTerms({ path, text }: SourceFile): string[] {
  const declared = text.match(/(?<=\b(?:const|let|function|class|interface|type) |#)\w+/g) ?? [];
  return [path, ...new Set(declared)].flatMap((name) => {
    const words = name.replace(/(?<=[a-z])(?=[A-Z])/g, " ").toLowerCase().split(/[^a-z]+/);
    return Object.entries(STANDARD_TERMS).filter(([word]) => words.includes(word) || words.includes(`${word}s`))
      .map(([word, term]) => `${path}: ${name} uses "${word}" instead of ${term}`);
  });
}

/** Only tests of unfixed bugs may be marked `todo`. */
const KNOWN_BUGS = "test/known_bugs/";

/** Finds tests marked `skip` or `only`, and tests marked `todo` outside `test/known_bugs/`. */
export function findUnrunTests({ path, text }: SourceFile): string[] {
  const marks = path.startsWith(KNOWN_BUGS) ? "skip|only|skipIf|failing" : "skip|only|skipIf|failing|todo";
  const mark = new RegExp(String.raw`\b(?:test|it|describe|suite)\.(${marks})\b|\{ (${marks}): `);
  return text.split("\n").flatMap((line, index) => {
    const found = mark.exec(line);
    return found === null ? [] : [`${path}:${index + 1} has a test marked "${found[1] ?? found[2]}"`];
  });
}

export interface FunctionSize {
  readonly line: number;
  readonly lines: number;
}

/**
 * Returns the position and length of each function in a file. Relies on the formatter's layout: a function ends at the
 * first closing brace that has the same indentation as its signature.
 */
export function functionsOf(text: string): FunctionSize[] {
  const lines = text.split("\n");
  const found: FunctionSize[] = [];
  lines.forEach((line, index) => {
    const code = line.trimStart();
    const indent = line.slice(0, line.length - code.length);
    if (!opensFunction(code)) return;
    // A multi-line signature ends with `): Type {` at the same indentation. Interface methods have no body.
    let at = index;
    if (!code.endsWith("{")) {
      at = lines.findIndex((later, position) => position > index && later.startsWith(`${indent})`));
      if (at < 0 || !lines[at]!.endsWith("{")) return;
    }
    const end = lines.findIndex((later, position) => position > at && later.startsWith(`${indent}}`));
    if (end >= 0) found.push({ line: index + 1, lines: end - index + 1 });
  });
  return found;
}

function opensFunction(code: string): boolean {
  if (code.endsWith("{}")) return false;
  if (/=>\s*\{$/.test(code)) return true;
  if (/^(?:export\s+)?(?:default\s+)?(?:async\s+)?function\b/.test(code)) return true;
  if (CONTROL.test(code) || !METHOD.test(code)) return false;
  return code.endsWith("(") || /\)(?::\s*[^=]+)?\s*\{$/.test(code);
}

/** Finds each exported `encodeX` that has no exported `decodeX` in the same file. */
export function findOneWayCodecs({ path, text }: SourceFile): string[] {
  const exported = new Set(
    [...text.matchAll(/^export (?:async )?(?:function|const) (\w+)/gm)].map((match) => match[1]!),
  );
  return [...exported].filter((name) => /^encode[A-Z]?/.test(name) && !exported.has(name.replace("encode", "decode")))
    .map((name) => `${path}: ${name} has no ${name.replace("encode", "decode")}`);
}

/**
 * Compares sizes with a limit and its exceptions. Also reports exceptions that are larger than necessary or no longer
 * needed, so that the list can only shrink.
 */
export function checkSizes(
  sizes: ReadonlyMap<string, number>,
  limit: number,
  exceptions: Readonly<Record<string, number>>,
): string[] {
  const violations: string[] = [];
  for (const [name, size] of sizes) {
    const allowed = exceptions[name] ?? limit;
    if (size > allowed) violations.push(`${name} has ${size} lines; the limit is ${allowed}`);
  }
  for (const [name, allowed] of Object.entries(exceptions)) {
    const size = sizes.get(name) ?? 0;
    if (size <= limit) violations.push(`${name} no longer needs an exception`);
    else if (size < allowed) violations.push(`${name} has ${size} lines; lower its exception of ${allowed}`);
  }
  return violations;
}
