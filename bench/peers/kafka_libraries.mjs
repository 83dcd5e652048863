/** Downloads Apache Kafka's jars from the Maven repository and caches them in a directory that the caller chooses. */
import { spawnSync } from "node:child_process";
import { existsSync, renameSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { withLock } from "../../tools/lock.mjs";

const POM = fileURLToPath(new URL("./kafka.pom.xml", import.meta.url));
const FETCH_MS_MAX = 300_000;

/** Thrown if Kafka cannot run on this host because Java or Maven is missing or the jars cannot be downloaded. */
export class KafkaUnavailable extends Error {
  name = "KafkaUnavailable";
}

/**
 * Returns the folder under `cache` that holds Kafka's jars, and downloads them if necessary.
 * @param {string} cache
 * @returns {string}
 */
export function kafkaLibraries(cache) {
  return mavenLibraries(cache, "kafka", POM);
}

/**
 * Downloads the dependencies of a POM file into the folder `name` under `cache`, unless it exists. Returns that folder.
 * @param {string} cache
 * @param {string} name
 * @param {string} pom
 * @returns {string}
 */
export function mavenLibraries(cache, name, pom) {
  const libraries = join(cache, name);
  withLock(libraries, () => existsSync(libraries) || download(pom, libraries));
  return libraries;
}

function download(pom, libraries) {
  const part = `${libraries}.part`;
  const args = ["-q", "-B", "-f", pom, "dependency:copy-dependencies", `-DoutputDirectory=${part}`];
  // Maven runs for seconds, in which the optimizing compiler would use more CPU time than it saves.
  const env = { ...process.env, MAVEN_OPTS: `-XX:TieredStopAtLevel=1 ${process.env.MAVEN_OPTS ?? ""}` };
  const copied = spawnSync("mvn", args, { encoding: "utf8", timeout: FETCH_MS_MAX, env });
  if (copied.error !== undefined) throw new KafkaUnavailable(`mvn: ${copied.error.message}`);
  if (copied.status !== 0) {
    const line = copied.stdout.split("\n").find((text) => text.includes("ERROR")) ?? copied.stderr.trim();
    throw new KafkaUnavailable(`mvn failed: ${line}`);
  }
  renameSync(part, libraries);
}
