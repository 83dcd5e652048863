/** The reference pages in `docs/` that contain generated regions. */
import { readFile } from "node:fs/promises";
import { commands } from "./commands.ts";
import { brokerSettings, dynamicBrokerConfigs, topicConfigs } from "./configuration.ts";
import { errorCodes } from "./errors.ts";
import { replaceRegion } from "./markdown.ts";
import { metrics } from "./metrics.ts";

/** For each page, the function that generates each of its regions. */
export const REFERENCES: Readonly<Record<string, Readonly<Record<string, () => string | Promise<string>>>>> = {
  "docs/configuration.md": {
    "broker-settings": brokerSettings,
    "topic-configs": () => topicConfigs("effective"),
    "compatibility-configs": () => topicConfigs("compatibility"),
    "dynamic-broker-configs": dynamicBrokerConfigs,
  },
  "docs/command-line.md": { commands },
  "docs/errors.md": { "error-codes": errorCodes },
  "docs/metrics.md": { metrics },
};

export interface ReferencePage {
  readonly url: URL;
  /** The content of the file. */
  readonly current: string;
  /** The same content with all regions regenerated. */
  readonly generated: string;
}

/** Reads a page of `REFERENCES` and regenerates its regions in memory. */
export async function generateReference(path: string): Promise<ReferencePage> {
  const url = new URL(`../../${path}`, import.meta.url);
  const current = await readFile(url, "utf8");
  let generated = current;
  for (const [name, generate] of Object.entries(REFERENCES[path]!)) {
    generated = replaceRegion(generated, name, await generate());
  }
  return { url, current, generated };
}
