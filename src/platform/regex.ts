/** A compiled regular expression. */
export interface Pattern {
  /** The number of instructions. A match takes time proportional to this times the length of the text. */
  readonly programSize: number;
  /** Whether the pattern matches all of `text`. */
  matches(text: string): boolean;
}

/** Regular expressions that match in linear time. Unlike `RegExp`, they are safe for patterns that clients send. */
export interface Regex {
  /** Compiles a pattern in RE2 syntax. Rejects with an `Error` that describes the problem if the pattern is invalid. */
  compile(source: string): Promise<Pattern>;
}
