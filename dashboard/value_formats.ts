/** A record's bytes in forms that people can read. All of them are text, which the page never takes for markup. */

export type ValueForm = "JSON" | "Text" | "Bytes";

/** More is not shown; it can be saved. */
const DISPLAY_CHARS_MAX = 200_000;
const SHOWN_BYTES_MAX = 8_192;
const BYTES_A_LINE = 16;

/** The forms that the value has, the best one first. */
export function formsOf(text: string | null): readonly ValueForm[] {
  if (text === null) return ["Bytes"];
  return isJson(text) ? ["JSON", "Text", "Bytes"] : ["Text", "Bytes"];
}

export function showAs(form: ValueForm, text: string | null, bytes: Uint8Array): string {
  if (form === "Bytes") return hexDump(bytes);
  const shown = form === "JSON" ? indentJson(text ?? "") : text ?? "";
  if (shown.length <= DISPLAY_CHARS_MAX) return shown;
  return `${shown.slice(0, DISPLAY_CHARS_MAX)}\n… ${shown.length - DISPLAY_CHARS_MAX} characters more`;
}

function isJson(text: string): boolean {
  if (!/^\s*[[{]/.test(text)) return false;
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Puts lines and indents into valid JSON and leaves its numbers, names and texts as they are, which a parser would not. */
export function indentJson(text: string): string {
  const pieces: string[] = [];
  let depth = 0;
  const newLine = (): string => `\n${"  ".repeat(depth)}`;
  for (const [token] of text.matchAll(/"(?:[^"\\]|\\.)*"|[{[]\s*[}\]]|[{}[\],:]|[^\s{}[\],:"]+/g)) {
    if (token === "{" || token === "[") {
      depth += 1;
      pieces.push(token, newLine());
    } else if (token === "}" || token === "]") {
      depth -= 1;
      pieces.push(newLine(), token);
    } else if (token === ",") pieces.push(token, newLine());
    else if (token === ":") pieces.push(": ");
    else pieces.push(/^[{[]/.test(token) ? token.replace(/\s/g, "") : token);
  }
  return pieces.join("");
}

/** Offset, bytes and their ASCII letters, sixteen a line. */
function hexDump(bytes: Uint8Array): string {
  const lines: string[] = [];
  for (let at = 0; at < Math.min(bytes.length, SHOWN_BYTES_MAX); at += BYTES_A_LINE) {
    const line = [...bytes.subarray(at, at + BYTES_A_LINE)];
    const hex = line.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const letters = line.map((byte) => byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : "·").join("");
    lines.push(`${at.toString(16).padStart(6, "0")}  ${hex.padEnd(3 * BYTES_A_LINE - 1)}  ${letters}`);
  }
  if (bytes.length > SHOWN_BYTES_MAX) lines.push(`… ${bytes.length - SHOWN_BYTES_MAX} bytes more`);
  return lines.join("\n");
}

export function bytesOf(text: string | null | undefined, base64: string | undefined): Uint8Array<ArrayBuffer> {
  if (base64 === undefined) return new TextEncoder().encode(text ?? "");
  return Uint8Array.from(atob(base64), (char) => char.charCodeAt(0));
}
