/** Requests with idempotency keys, and a system under test that retries each of them after recovery. */
import { Broker } from "../../src/broker/broker.ts";
import type { StorageEngine } from "../../src/cluster/partition_store.ts";
import type { RecordInput } from "../../src/records/record.ts";
import { BROKER_SETTINGS, observeBroker } from "./broker_sut.ts";
import { digestOf } from "./ledger.ts";
import type { Observed } from "./observed.ts";
import { messageOf } from "./system_under_test.ts";
import type { SutFactory } from "./system_under_test.ts";

export class IdempotentRequest {
  readonly topic: string;
  readonly key: string;
  readonly records: readonly { readonly record: RecordInput; readonly partition: number }[];
  /** In the order of the records. */
  readonly digests: readonly string[];

  constructor(topic: string, key: string, records: IdempotentRequest["records"]) {
    this.topic = topic;
    this.key = key;
    this.records = records;
    this.digests = records.map(({ record }) => digestOf({ ...record, timestamp: record.timestamp! }, 0));
  }

  digestsOf(partition: number): string[] {
    return this.digests.filter((_, index) => this.records[index]!.partition === partition);
  }
}

/** Like the broker's system under test, but its `append` retries all the requests. */
export function idempotencyKeySut(
  requests: readonly IdempotentRequest[],
  storageEngine: StorageEngine = "log",
): SutFactory {
  return async (platform) => {
    const { broker } = await Broker.open(platform, { ...BROKER_SETTINGS, storageEngine });
    return {
      observe: () => observeBroker(broker),
      append: () => sendAgain(broker, requests),
      close: () => broker.close(),
    };
  };
}

/** Retries every request twice. Each record must be stored once, in order, at the offset in both responses. */
async function sendAgain(broker: Broker, requests: readonly IdempotentRequest[]): Promise<string[]> {
  const violations: string[] = [];
  for (const request of requests) {
    if (broker.describeTopic(request.topic) === null) continue;
    const first = await responseOf(broker, request);
    const second = await responseOf(broker, request);
    if (first !== second) violations.push(`I21: ${request.key} returned ${first}, then ${second}`);
    const positions: [number, number][] = first.startsWith("[") ? JSON.parse(first) : [];
    const observed = await observeBroker(broker);
    if (positions.length !== request.digests.length) violations.push(`I21: ${request.key} returned ${first}`);
    for (const [index, [partition, offset]] of positions.entries()) {
      const found = recordsOf(observed, request.topic, partition).find((record) => record.offset === offset);
      if (found?.digest !== request.digests[index]) {
        violations.push(
          `I21: expected record ${index} of ${request.key} at ${partition}:${offset}, found ${found?.digest}`,
        );
      }
    }
    for (const partition of new Set(request.records.map((record) => record.partition))) {
      const sent = request.digestsOf(partition);
      const found = recordsOf(observed, request.topic, partition).map(({ digest }) => digest)
        .filter((digest) => sent.includes(digest));
      if (found.join("\n") !== sent.join("\n")) {
        violations.push(`I21: ${request.key} sent ${sent.length} records to ${partition}, found ${found.join()}`);
      }
    }
  }
  return violations;
}

/** Sends the request. Returns the partition and offset of each record as JSON, or the error message. */
async function responseOf(broker: Broker, request: IdempotentRequest): Promise<string> {
  try {
    const { outcomes } = await broker.produceIdempotent(request.topic, request.key, request.records, { acks: "all" });
    const positions: (readonly [number, number])[] = [];
    for (const outcome of outcomes) {
      if (!outcome.ok) return messageOf(outcome.error);
      const { partition, first } = outcome.ack;
      for (const [at, index] of outcome.indexes.entries()) positions[index] = [partition, first + at];
    }
    return JSON.stringify(positions);
  } catch (thrown) {
    return messageOf(thrown);
  }
}

function recordsOf(observed: Observed, topic: string, partition: number) {
  return observed.topics.find(({ name }) => name === topic)?.partitions[partition]?.records ?? [];
}
