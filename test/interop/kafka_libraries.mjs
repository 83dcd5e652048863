/** Runs Apache Kafka's programs from the jars in the cache. */
import { spawn, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { kafkaLibraries, KafkaUnavailable, mavenLibraries } from "../../bench/peers/kafka_libraries.mjs";
import { CannotRun, install, installOnce } from "./suite.mjs";

/**
 * The class path of Kafka's tools and client.
 * @param {string} cache
 */
export function kafkaClassPath(cache) {
  return classPathOf(() => kafkaLibraries(cache));
}

/**
 * The class path of the dependencies of a POM file. They are cached under `name`.
 * @param {string} cache
 * @param {string} name
 * @param {string} pom
 */
export function mavenClassPath(cache, name, pom) {
  return classPathOf(() => mavenLibraries(cache, name, pom));
}

/** @param {() => string} download */
function classPathOf(download) {
  let libraries;
  try {
    libraries = download();
  } catch (error) {
    throw error instanceof KafkaUnavailable ? new CannotRun(error.message) : error;
  }
  const java = spawnSync("java", ["-version"], { encoding: "utf8" });
  if (java.error !== undefined) throw new CannotRun(`java: ${java.error.message}`);
  return `${libraries}/*`;
}

/** A small heap and only the C1 compiler, because these JVMs run for a few seconds. */
export const JAVA_FLAGS = ["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto"];

/**
 * Compiles a Java source file, once per version of it, and returns `classPath` with its classes added.
 * @param {string} cache
 * @param {string} classPath
 * @param {string} source
 */
export function compileJava(cache, classPath, source) {
  const hash = createHash("sha256").update(readFileSync(source)).digest("hex");
  const classes = join(cache, "classes", hash.slice(0, 16));
  const flags = JAVA_FLAGS.map((flag) => `-J${flag}`);
  installOnce(classes, classes, () => install("javac", [...flags, "-cp", classPath, "-d", classes, source]));
  return `${classes}:${classPath}`;
}

/**
 * The Java version of DumpLogSegments starts from offset −1, so it warns about every segment that does not start at 0.
 */
const KNOWN_WARNING = /^Non-consecutive offsets in .*\n(?: *-1 is followed by \d+\n?)+/gm;

/** Runs Kafka's DumpLogSegments and returns its output. The tool always exits with 0. */
export function dumpLogSegments(classPath, args) {
  return new Promise((resolve, reject) => {
    const command = [...JAVA_FLAGS, "-cp", classPath, "org.apache.kafka.tools.DumpLogSegments", ...args];
    const child = spawn("java", command, { stdio: ["ignore", "pipe", "pipe"] });
    const texts = { stdout: "", stderr: "" };
    for (const name of ["stdout", "stderr"]) {
      child[name].setEncoding("utf8");
      child[name].on("data", (chunk) => texts[name] += chunk);
    }
    child.on("error", reject);
    child.on("close", () => resolve(texts));
  });
}

/** Returns the first problem reported in a dump, or null. */
export function problemInDump({ stdout, stderr }) {
  const warning = stderr.replace(KNOWN_WARNING, "").trim();
  if (warning !== "") return warning.split("\n").slice(0, 3).join(" | ");
  const bad = stdout.split("\n").find((line) =>
    /isvalid: false|invalid bytes at the end of|Mismatch|mismatch|not found|out of order/.test(line)
  );
  return bad ?? null;
}
