#!/usr/bin/env node
import process from "node:process";
import { nodeVersionError } from "./node_version.ts";

const versionError = nodeVersionError();
if (versionError === null) {
  await import("./program.ts");
} else {
  console.error(versionError);
  process.exitCode = 1;
}
