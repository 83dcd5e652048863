#!/usr/bin/env node
import process from "node:process";

/** Checked up front, because an older Node.js would fail on a missing feature with an unclear message. */
const MAJOR_MIN = 22;
const MINOR_MIN = 18;

const [major = 0, minor = 0] = process.versions.node.split(".").map(Number);
if (major > MAJOR_MIN || (major === MAJOR_MIN && minor >= MINOR_MIN)) {
  await import("./program.ts");
} else {
  console.error(`Sentinel needs Node.js ${MAJOR_MIN}.${MINOR_MIN} or later; this is ${process.versions.node}`);
  process.exitCode = 1;
}
