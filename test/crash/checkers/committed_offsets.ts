import type { Expectation } from "../expectation.ts";
import type { Observed } from "../observed.ts";

/**
 * I29, I30: a committed offset that was acknowledged or fetched survives unless a later commit replaced it, and no
 * generation is reused.
 */
export function committedOffsets({ groups = [] }: Observed, expectation: Expectation): string[] {
  const violations: string[] = [];
  const byGroup = new Map(groups.map((group) => [group.group, group]));
  for (const [group, places] of expectation.offsets) {
    const offsets = byGroup.get(group)?.offsets ?? {};
    for (const [place, possible] of places) {
      const offset = offsets[place] ?? null;
      if (!possible.includes(offset)) {
        violations.push(`groups: ${group} is at ${offset} of ${place}, not ${possible.map(String).join(" or ")}`);
      }
    }
    for (const place of Object.keys(offsets)) {
      if (!places.has(place)) violations.push(`groups: ${group} never committed for ${place}`);
    }
  }
  for (const [group, reported] of expectation.generations) {
    const generation = byGroup.get(group)?.generation ?? 0;
    if (generation < reported) {
      violations.push(`groups: ${group} is in generation ${generation}, but members received ${reported}`);
    }
  }
  for (const group of byGroup.keys()) {
    const isKnown = expectation.offsets.has(group) || expectation.generations.has(group);
    if (!isKnown && Object.keys(byGroup.get(group)!.offsets).length > 0) {
      violations.push(`groups: unexpected group ${group}`);
    }
  }
  return violations;
}
