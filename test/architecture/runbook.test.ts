/** Verifies that the alerting rules and the runbook match. */
import { deepEqual, match, ok } from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

/** The parts of a file that start with `marker`, by the name that follows it. */
function sectionsOf(path: string, marker: RegExp): Map<string, string> {
  const sections = readFileSync(new URL(`../../${path}`, import.meta.url), "utf8").split(marker).slice(1);
  return new Map(sections.map((text) => [text.slice(0, text.indexOf("\n")), text]));
}

test("every alerting rule links to a runbook entry with a meaning, a diagnosis and a remedy", () => {
  const rules = sectionsOf("deploy/prometheus/sentinel_alerts.yml", /^ *- alert: /m);
  const entries = sectionsOf("docs/runbook.md", /^## /m);
  ok(rules.size > 0);
  deepEqual([...entries.keys()].sort(), [...rules.keys()].sort());
  for (const [name, rule] of rules) {
    match(rule, new RegExp(`runbook_url: "docs/runbook.md#${name.toLowerCase()}"`));
    match(entries.get(name)!, /\*\*Meaning\.\*\* .+\*\*Diagnosis\.\*\* .+\*\*Remedy\.\*\* /s);
  }
});
