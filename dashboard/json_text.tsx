import type { ComponentChildren } from "preact";

/** Longer text is shown without colors, because each token is an element. */
const HIGHLIGHT_CHARS_MAX = 50_000;
/** A string with the colon that makes it a key, or a number or literal. The last string may be cut off. */
const TOKEN = /("(?:[^"\\]|\\.)*"?)(\s*:)?|-?\d[\d.eE+-]*|true|false|null/g;

/** Shows JSON with syntax highlighting. Tokens become text nodes, so their content is never interpreted as HTML. */
export function JsonText({ text }: { text: string }) {
  if (text.length > HIGHLIGHT_CHARS_MAX) return text;
  const parts: ComponentChildren[] = [];
  let end = 0;
  for (const { 0: token, 1: string, 2: colon, index } of text.matchAll(TOKEN)) {
    const kind = string === undefined ? "literal" : colon === undefined ? "string" : "key";
    parts.push(text.slice(end, index), <span key={index} class={`json-${kind}`}>{string ?? token}</span>);
    end = index + (string ?? token).length;
  }
  return <>{parts}{text.slice(end)}</>;
}

/** Shows the start of a value, highlighted if it looks like a JSON object or array. */
export function ValuePreview({ text }: { text: string }) {
  const start = text.slice(0, 240);
  return <code>{/^\s*(?:\{\s*"|\[\s*["{[\d])/.test(start) ? <JsonText text={start} /> : start}</code>;
}
