import process from "node:process";

const MAJOR_MIN = 22;
const MINOR_MIN = 18;

/**
 * Returns an error message if this Node.js is too old for the broker, or null. Entry points check it up front, because
 * an older Node.js would fail on a missing feature with an unclear message.
 */
export function nodeVersionError(): string | null {
  const [major = 0, minor = 0] = process.versions.node.split(".").map(Number);
  if (major > MAJOR_MIN || (major === MAJOR_MIN && minor >= MINOR_MIN)) return null;
  return `Sentinel needs Node.js ${MAJOR_MIN}.${MINOR_MIN} or later; this is ${process.versions.node}`;
}
