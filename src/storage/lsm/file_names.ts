/**
 * File names in an LSM store's directory. WALs and tables share one sequence of file numbers, which are never reused.
 * Numbers are padded to ten digits so that names sort numerically, but no code depends on that order.
 */

/** A WAL or a table. A table's name contains the level it was written for; the manifest records its current level. */
export type NumberedFile =
  | { readonly kind: "log"; readonly number: number }
  | { readonly kind: "table"; readonly number: number; readonly writtenLevel: number };

export const MANIFEST_FILE = "MANIFEST";
export const LOCK_FILE = "LOCK";
export const TEMPORARY_SUFFIX = ".tmp";
const NUMBERED_REGEXP = /^(?:wal|L(\d))_(\d{10,15})\.(log|sst)$/;

export function walFileName(number: number): string {
  return `wal_${digits(number)}.log`;
}

export function tableFileName(writtenLevel: number, number: number): string {
  return `L${writtenLevel}_${digits(number)}.sst`;
}

/** Returns null if the name is not that of a WAL or table. */
export function parseNumberedFile(name: string): NumberedFile | null {
  const match = NUMBERED_REGEXP.exec(name);
  if (match === null) return null;
  const number = Number(match[2]);
  const file: NumberedFile = match[1] === undefined
    ? { kind: "log", number }
    : { kind: "table", number, writtenLevel: Number(match[1]) };
  const canonical = file.kind === "log" ? walFileName(number) : tableFileName(file.writtenLevel, number);
  return canonical === name ? file : null;
}

function digits(number: number): string {
  return String(number).padStart(10, "0");
}
