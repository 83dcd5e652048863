import type { TopicState } from "../ledger.ts";
import type { ObservedTopic } from "../observed.ts";
import type { ObservedChecker } from "./checker.ts";

/** Each topic's id, partition count and config match the last acknowledged change or an in-flight one. */
export const topicMetadata: ObservedChecker = (observed, expectation) => {
  const violations: string[] = [];
  const byName = new Map(observed.topics.map((topic) => [topic.name, topic]));
  for (const [name, states] of expectation.topics) {
    if (stateOf(byName.get(name), states, expectation.topicIds) === undefined) {
      violations.push(`topics: ${name} is ${textOf(byName.get(name))}, not one of ${JSON.stringify(states)}`);
    }
    byName.delete(name);
  }
  for (const name of byName.keys()) violations.push(`topics: unexpected topic ${name}`);
  return violations;
};

/** Returns the allowed state that matches the topic, or undefined if none does. */
export function stateOf(
  topic: ObservedTopic | undefined,
  states: readonly (TopicState | null)[],
  topicIds: ReadonlyMap<number, string>,
): TopicState | null | undefined {
  return states.findLast((state) => {
    if (state === null || topic === undefined) return (state === null) === (topic === undefined);
    const topicId = topicIds.get(state.incarnation);
    return (topicId === undefined || topicId === topic.topicId) && topic.partitions.length === state.partitions &&
      sortedText(topic.config) === sortedText(state.config);
  });
}

function sortedText(config: Readonly<Record<string, string>>): string {
  return Object.entries(config).map(([name, value]) => `${name}=${value}`).sort().join(" ");
}

function textOf(topic: ObservedTopic | undefined): string {
  if (topic === undefined) return "missing";
  return `${topic.topicId} with ${topic.partitions.length} partitions and ${sortedText(topic.config)}`;
}
