/**
 * Helpers for client check programs. A program prints one line per check, in the same format in every language:
 *
 *     ok CAPABILITY: TITLE
 *     failed CAPABILITY: TITLE: REASON
 *     none CAPABILITY: TITLE: REASON          skipped: the client does not support the feature
 */
import process from "node:process";
import { setTimeout as pause } from "node:timers/promises";

/** A check that takes longer than this is considered hung. */
const CHECK_MS_MAX = 45_000;

/** Runs one check, which fails if it throws. Resolves to whether it passed. */
export async function check(capability, what, run) {
  const timer = new AbortController();
  const timeout = pause(CHECK_MS_MAX, null, { signal: timer.signal }).then(
    () => Promise.reject(new Error(`timed out after ${CHECK_MS_MAX / 1000} s`)),
    () => null,
  );
  try {
    await Promise.race([run(), timeout]);
    console.log(`ok ${capability}: ${what}`);
    return true;
  } catch (error) {
    console.log(`failed ${capability}: ${what}: ${reasonOf(error)}`);
    return false;
  } finally {
    timer.abort();
  }
}

/** Reports a skipped check. */
export function skip(capability, what, reason) {
  console.log(`none ${capability}: ${what}: ${reason}`);
}

/** Formats an error and its causes as one line, because clients wrap the broker's error. */
function reasonOf(error) {
  const reasons = [];
  const add = (one) => {
    reasons.push(String(one?.message ?? one));
    for (const cause of one?.errors ?? (one?.cause === undefined ? [] : [one.cause])) add(cause);
  };
  add(error);
  return [...new Set(reasons)].slice(0, 4).join(" <- ").replace(/\s+/g, " ").slice(0, 600);
}

export function equal(actual, expected, what = "value") {
  const [left, right] = [actual, expected].map((value) => JSON.stringify(value, plain));
  if (left !== right) throw new Error(`${what}: expected ${right.slice(0, 200)}, got ${left.slice(0, 200)}`);
}

function plain(_key, value) {
  if (typeof value === "bigint") return Number(value);
  return value;
}

export function ensure(condition, what) {
  if (!condition) throw new Error(what);
}

/** Waits until `isDone` returns true. Polls, because not every client emits events. */
export async function until(isDone, what, waitMsMax = 30_000) {
  for (const endMs = performance.now() + waitMsMax; performance.now() < endMs;) {
    if (await isDone()) return;
    await pause(20);
  }
  throw new Error(`timed out after ${waitMsMax / 1000} s waiting for: ${typeof what === "function" ? what() : what}`);
}

/** Returns a name that is unique across runs. */
export function freshName(what) {
  return `${what}-${process.pid}-${Date.now().toString(36)}`;
}

/** Returns the broker address from the command line. */
export function bootstrapAddress() {
  const address = process.argv[2];
  if (address === undefined || !/:\d+$/.test(address)) {
    console.error(`Usage: ${process.argv[1]} HOST:PORT`);
    process.exit(2);
  }
  return address;
}

export const CODECS = ["none", "gzip", "snappy", "lz4", "zstd"];

/** Returns records with edge-case keys and values. A null value is a tombstone. */
export function recordsOfAllShapes() {
  const utf8 = (text) => Buffer.from(text, "utf8");
  return [
    { key: utf8("plain"), value: utf8("value") },
    { key: null, value: utf8("without a key") },
    { key: utf8("tombstone"), value: null },
    { key: utf8(""), value: utf8("") },
    { key: utf8("ключ 鍵 🔑"), value: utf8("значение 値 💡") },
    { key: Buffer.from([0, 255, 128, 10, 13]), value: Buffer.from(Array.from({ length: 256 }, (_, byte) => byte)) },
    { key: utf8("large"), value: Buffer.alloc(200_000, "Sentinel ") },
  ];
}

/** Returns the key and value in hex, for comparison. */
export function shapeOf({ key, value }) {
  const text = (bytes) => bytes === null || bytes === undefined ? null : Buffer.from(bytes).toString("hex");
  return [text(key), text(value)];
}

/** Returns sequentially numbered record values. */
export function numbered(count, from = 0) {
  return Array.from({ length: count }, (_, index) => `record ${from + index}`);
}
