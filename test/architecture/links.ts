/** Finds broken relative links and anchors in Markdown files. */
import { posix } from "node:path";
import type { SourceFile } from "./source_files.ts";

const FENCED_CODE = /^ *(`{3,}).*\n[^]*?^ *\1 *$/gm;
const CODE_SPAN = /(`+)[^]*?\1/g;
/** The target of an inline link or image, of a link definition, or of an HTML attribute. */
const LINK = /\]\(<?([^\s)>]+)|^\[[^\]^]+\]: +(\S+)|\b(?:href|src|srcset)="([^"]+)"/gm;
const ABSOLUTE_URL = /^(?:[a-z][a-z\d+.-]*:|\/\/)/i;

/** The anchors that GitHub generates for the headings of a page, and those that it defines in HTML. */
export function anchorsOf(markdown: string): Set<string> {
  const text = markdown.replace(FENCED_CODE, "");
  const anchors = new Set<string>();
  for (const [, heading] of text.matchAll(/^#{1,6} +(.*)$/gm)) {
    const slug = heading!.replace(/\]\([^)]*\)/g, "").toLowerCase().replace(/[^\p{L}\p{N} _-]/gu, "")
      .replaceAll(" ", "-");
    let anchor = slug;
    for (let duplicate = 1; anchors.has(anchor); duplicate++) anchor = `${slug}-${duplicate}`;
    anchors.add(anchor);
  }
  for (const [, id] of text.matchAll(/<a (?:id|name)="([^"]+)"/g)) anchors.add(id!);
  return anchors;
}

/**
 * Returns a `page: target` entry for each relative link whose file, directory or anchor does not exist. `paths` lists
 * all files of the repository.
 */
export function findBrokenLinks(pages: readonly SourceFile[], paths: readonly string[]): string[] {
  const anchors = new Map(pages.map(({ path, text }) => [path, anchorsOf(text)]));
  const isValid = (page: string, link: string): boolean => {
    const [file = "", anchor] = decodeURIComponent(link).split("#");
    const base = file.startsWith("/") ? "." : posix.dirname(page);
    const target = file === "" ? page : posix.join(base, file).replace(/\/$/, "");
    if (target !== "." && !paths.some((path) => path === target || path.startsWith(`${target}/`))) return false;
    // Anchors in other kinds of files are line numbers.
    return anchor === undefined || (anchors.get(target)?.has(anchor) ?? true);
  };
  return pages.flatMap(({ path, text }) =>
    [...text.replace(FENCED_CODE, "").replace(CODE_SPAN, "").matchAll(LINK)]
      .map(([, inline, definition, attribute]) => (inline ?? definition ?? attribute)!)
      .filter((link) => !ABSOLUTE_URL.test(link) && !isValid(path, link))
      .map((link) => `${path}: ${link}`)
  );
}
