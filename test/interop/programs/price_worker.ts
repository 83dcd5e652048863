/**
 * A Worker for workerd. `/produce` stores the numbers in the request body, and `/consume` leases and acknowledges all
 * available records.
 */
import { env } from "node:process";
import { createClient } from "../../../adapters/web/client.ts";

const log = createClient(env["SENTINEL_URL"]!);
/** If a node is killed after granting a lease but before responding, the records are redelivered after this time. */
const LEASE_MS = 3_000;

/** A lease that a consumer has processed. */
export interface ProcessedLease {
  readonly partition: number;
  readonly numbers: readonly number[];
  /** The processing order. Both consumers run in one isolate and share the counter. */
  readonly sequence: number;
  readonly isAcknowledged: boolean;
}

let nextSequence = 0;

async function produce(numbers: readonly number[]): Promise<number[]> {
  const producer = log.producer("prices");
  const results = Promise.all(numbers.map((number) => producer.send({ key: `k${number % 101}`, value: number })));
  await producer.close();
  return (await results).map(({ partition }) => partition);
}

async function consume(): Promise<ProcessedLease[]> {
  const processed: ProcessedLease[] = [];
  for await (const lease of log.consumeLeases("pricer", "prices", { follow: false, limit: 500, leaseMs: LEASE_MS })) {
    const numbers = lease.records.map((record) => Number(record.text()));
    processed.push({
      partition: lease.partition,
      numbers,
      sequence: nextSequence++,
      isAcknowledged: await lease.ack(),
    });
  }
  return processed;
}

export default {
  async fetch(request: Request): Promise<Response> {
    return Response.json(request.url.endsWith("/produce") ? await produce(await request.json()) : await consume());
  },
};
