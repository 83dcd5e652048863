/** Markdown output for the generated references. */

export function code(text: string): string {
  return `\`${text}\``;
}

export function table(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string =>
    `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`;
  return [header, header.map(() => "---"), ...rows].map(line).join("\n");
}

/** A code span, a path in `docs/`, a flag, or a character that Markdown would interpret. */
const MARKUP = /(`[^`]*`)|\bdocs\/([\w-]+\.md)|(?<![\w-])(--[a-z][a-z-]*)|[*<]|(?<![A-Za-z\d])_|_(?![A-Za-z\d])/g;

/** Converts plain help text to Markdown for a page in `docs/`. */
export function prose(text: string): string {
  const capitalized = text.replace(/^[a-z]+(?=[ ,]|$)/, (word) => word[0]!.toUpperCase() + word.slice(1));
  return capitalized.replace(MARKUP, (character, span?: string, page?: string, flag?: string) => {
    if (page !== undefined) return `[${page}](${page})`;
    return span ?? (flag === undefined ? `\\${character}` : code(flag));
  });
}

/**
 * Replaces the content between the `BEGIN GENERATED name` and `END GENERATED name` comments of a page. The formatter
 * skips the content, so that an up-to-date page is byte for byte equal to the generator's output.
 */
export function replaceRegion(page: string, name: string, content: string): string {
  const begin = `<!-- BEGIN GENERATED ${name}: do not edit, run "npm run docs" -->`;
  const end = `<!-- END GENERATED ${name} -->`;
  const [from, to] = [page.indexOf(begin), page.indexOf(end)];
  if (from < 0 || to < from) throw new Error(`Expected the page to contain ${begin}, followed by ${end}`);
  const region = `${begin}\n<!-- deno-fmt-ignore-start -->\n\n${content}\n\n<!-- deno-fmt-ignore-end -->\n`;
  return page.slice(0, from) + region + page.slice(to);
}
