/** Lays out Markdown so that the generated page is also readable as plain text. */

const LINE_COLUMNS_MAX = 120;

/** Collapses whitespace and wraps the text. Continuation lines start with `indent`. */
export function paragraph(text: string, indent = ""): string {
  const [first = "", ...words] = text.trim().split(/\s+/);
  const lines = [first];
  for (const word of words) {
    if (lines.at(-1)!.length + 1 + word.length > LINE_COLUMNS_MAX) lines.push(indent + word);
    else lines[lines.length - 1] += ` ${word}`;
  }
  return lines.join("\n");
}

export function bulletList(items: readonly string[]): string {
  return items.map((item) => paragraph(`- ${item}`, "  ")).join("\n");
}

/** Formats a table with padded cells. The columns for which `isNumeric` returns true are right-aligned. */
export function table(
  header: readonly string[],
  rows: readonly (readonly string[])[],
  isNumeric: (column: number) => boolean = () => false,
): string {
  const widths = header.map((title, column) => Math.max(title.length, ...rows.map((row) => row[column]!.length)));
  const rule = widths.map((width, column) => "-".repeat(width - 1) + (isNumeric(column) ? ":" : "-"));
  const pad = (cell: string, column: number) =>
    isNumeric(column) ? cell.padStart(widths[column]!) : cell.padEnd(widths[column]!);
  return [header, rule, ...rows].map((row) => `| ${row.map(pad).join(" | ")} |`).join("\n");
}
