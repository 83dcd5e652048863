/** Display formats for record values. Every format produces plain text, which the page never interprets as HTML. */

export type ValueFormat = "JSON" | "Text" | "Bytes";

/** Longer values are truncated for display. The user can download the complete value. */
const DISPLAY_CHARS_MAX = 200_000;
const DISPLAY_BYTES_MAX = 8_192;
const BYTES_PER_LINE = 16;

/** Returns the formats that apply to a value, most readable first. */
export function formatsOf(text: string | null): readonly ValueFormat[] {
  if (text === null) return ["Bytes"];
  return isJson(text) ? ["JSON", "Text", "Bytes"] : ["Text", "Bytes"];
}

export function formatAs(format: ValueFormat, text: string | null, bytes: Uint8Array): string {
  if (format === "Bytes") return hexDump(bytes);
  const shown = format === "JSON" ? indentJson(text ?? "") : text ?? "";
  if (shown.length <= DISPLAY_CHARS_MAX) return shown;
  return `${shown.slice(0, DISPLAY_CHARS_MAX)}\n… ${shown.length - DISPLAY_CHARS_MAX} more characters`;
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

/**
 * Pretty-prints valid JSON while preserving its numbers, keys and strings exactly, which parsing and serializing would
 * not.
 */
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

/** Formats a hex dump: the offset, 16 bytes and their ASCII characters on each line. */
function hexDump(bytes: Uint8Array): string {
  const lines: string[] = [];
  for (let at = 0; at < Math.min(bytes.length, DISPLAY_BYTES_MAX); at += BYTES_PER_LINE) {
    const line = [...bytes.subarray(at, at + BYTES_PER_LINE)];
    const hex = line.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const letters = line.map((byte) => byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : "·").join("");
    lines.push(`${at.toString(16).padStart(6, "0")}  ${hex.padEnd(3 * BYTES_PER_LINE - 1)}  ${letters}`);
  }
  if (bytes.length > DISPLAY_BYTES_MAX) lines.push(`… ${bytes.length - DISPLAY_BYTES_MAX} more bytes`);
  return lines.join("\n");
}

export function bytesOf(text: string | null | undefined, base64: string | undefined): Uint8Array<ArrayBuffer> {
  if (base64 === undefined) return new TextEncoder().encode(text ?? "");
  return Uint8Array.from(atob(base64), (char) => char.charCodeAt(0));
}
