/**
 * Periodically compares the state of replication with the previous check. It announces changed ISRs to the other nodes,
 * and logs controller changes, elections, ISR changes and reassignments. Each check logs one line per kind of event, so
 * the size of the log does not depend on the number of partitions.
 */
import { type Epoch, type NodeId, partitionName } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { IsrView, PartitionIsr } from "../cluster/isr_view.ts";
import type { Replica } from "../cluster/replica.ts";
import type { MetadataLog } from "../metadata/metadata_log.ts";
import type { TopicEntry } from "../metadata/topic_table.ts";
import type { Cancel, Clock } from "../platform/clock.ts";
import { abbreviate } from "./stop_safety.ts";
import type { Topic } from "./topic_registry.ts";
import type { BrokerHooks } from "./types.ts";

export interface ReplicationMonitorOptions {
  readonly topics: { values(): Iterable<Topic> };
  readonly metadata: Pick<MetadataLog, "controller" | "controllerEpoch">;
  readonly isrView: IsrView;
  readonly clock: Clock;
  readonly log: BrokerHooks["log"];
}

interface LedPartition extends PartitionIsr {
  readonly epoch: Epoch;
}

/** Something that happened to one partition. `summary` is followed by the number of partitions in the log line. */
interface PartitionEvent {
  readonly level: "info" | "warn";
  readonly summary: string;
  readonly partition: string;
}

export class ReplicationMonitor {
  readonly #options: ReplicationMonitorOptions;
  #led = new Map<Replica, LedPartition>();
  /** By topic id. */
  #entries = new Map<string, TopicEntry>();
  #controller: { readonly node: NodeId | null; readonly epoch: Epoch } = { node: null, epoch: 0 };
  #announcedMs = -Infinity;
  #cancel: Cancel = () => {};

  constructor(options: ReplicationMonitorOptions) {
    this.#options = options;
  }

  start(): void {
    this.#checkController();
    const events: PartitionEvent[] = [];
    this.#checkLeaders(events);
    this.#checkAssignments(events);
    for (const [summary, same] of Map.groupBy(events, (event) => event.summary)) {
      const count = `${same.length} ${same.length === 1 ? "partition" : "partitions"}`;
      this.#options.log?.(same[0]!.level, `${summary} ${count}: ${abbreviate(same.map(({ partition }) => partition))}`);
    }
    this.#cancel = this.#options.clock.after(LIMITS.isrCheckMs, () => this.start());
  }

  stop(): void {
    this.#cancel();
  }

  #checkController(): void {
    const { metadata: { controller: node, controllerEpoch: epoch }, log } = this.#options;
    const before = this.#controller;
    this.#controller = { node, epoch };
    if (node === before.node && (node === null || epoch === before.epoch)) return;
    if (node === null) log?.("warn", `Node ${before.node} is no longer the controller, and no other is known yet`);
    else log?.("info", `Node ${node} is the controller in epoch ${epoch}`);
  }

  #checkLeaders(events: PartitionEvent[]): void {
    const { topics, isrView, clock } = this.#options;
    const led = new Map<Replica, LedPartition>();
    for (const { entry: { topicId }, replicas } of topics.values()) {
      for (const replica of replicas) {
        const { partition, epoch, isLeader } = replica;
        const now = isLeader ? { topicId, partition, epoch, isr: isrView.ofLeader(replica) } : undefined;
        if (now !== undefined) led.set(replica, now);
        events.push(...leaderEvents(replica, this.#led.get(replica), now));
      }
    }
    const isChanged = events.length > 0 || led.size !== this.#led.size;
    this.#led = led;
    if (!isChanged && clock.monotonicMs() - this.#announcedMs < LIMITS.isrRepeatMs) return;
    this.#announcedMs = clock.monotonicMs();
    isrView.announce([...led.values()]);
  }

  #checkAssignments(events: PartitionEvent[]): void {
    const entries = new Map<string, TopicEntry>();
    for (const { entry } of this.#options.topics.values()) {
      entries.set(entry.topicId, entry);
      const before = this.#entries.get(entry.topicId) ?? entry;
      if (before !== entry) events.push(...reassignmentEvents(before, entry));
    }
    this.#entries = entries;
  }
}

/** `before` and `now` are undefined if this node was not the leader at that time. */
function leaderEvents(
  replica: Replica,
  before: LedPartition | undefined,
  now: LedPartition | undefined,
): PartitionEvent[] {
  const event = (level: PartitionEvent["level"], summary: string, detail: string): PartitionEvent => ({
    level,
    summary,
    partition: `${partitionName(replica.topic, replica.partition)} (${detail})`,
  });
  if (now === undefined) {
    if (before === undefined) return [];
    return [event("info", "This node is no longer the leader of", `new leader: ${replica.leader ?? "unknown"}`)];
  }
  if (before?.epoch !== now.epoch) {
    return [event("info", "This node was elected leader of", `epoch ${now.epoch}, ISR ${now.isr}`)];
  }
  const left = before.isr.filter((node) => !now.isr.includes(node));
  const joined = now.isr.filter((node) => !before.isr.includes(node));
  return [
    ...left.map((node) => event("warn", `Node ${node} left the ISR of`, `ISR ${now.isr}`)),
    ...joined.map((node) => event("info", `Node ${node} joined the ISR of`, `ISR ${now.isr}`)),
  ];
}

function reassignmentEvents(before: TopicEntry, now: TopicEntry): PartitionEvent[] {
  return (before.assignment ?? []).flatMap((previous, partition): PartitionEvent[] => {
    const [nodes, original] = [now.assignment![partition]!, now.moves.get(partition) ?? null];
    const wasMoving = (before.moves.get(partition) ?? null) !== null;
    if (String(previous) === String(nodes) && wasMoving === (original !== null)) return [];
    const summary = `${original === null ? "Completed" : "Started"} the reassignment of`;
    const detail = original === null ? `replicas ${nodes}` : `from ${original} to ${nodes}`;
    return [{ level: "info", summary, partition: `${partitionName(now.name, partition)} (${detail})` }];
  });
}
