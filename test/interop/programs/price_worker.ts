/** A function for workerd: `/produce` stores the numbers that it is sent, `/consume` takes what there is by lease. */
import { env } from "node:process";
import { createClient } from "../../../adapters/web/client.ts";

const log = createClient(env["SENTINEL_URL"]!);
/** What a killed node has given out and never told comes back after it. */
const LEASE_MS = 3_000;

/** A lease that was worked on. */
export interface Worked {
  readonly partition: number;
  readonly numbers: readonly number[];
  /** Both consumers run in one isolate, and count together. */
  readonly turn: number;
  readonly isAcknowledged: boolean;
}

let turns = 0;

async function produce(numbers: readonly number[]): Promise<number[]> {
  const producer = log.producer("prices");
  const places = Promise.all(numbers.map((number) => producer.send({ key: `k${number % 101}`, value: number })));
  await producer.close();
  return (await places).map(({ partition }) => partition);
}

async function consume(): Promise<Worked[]> {
  const worked: Worked[] = [];
  for await (const lease of log.consumeLeases("pricer", "prices", { follow: false, limit: 500, leaseMs: LEASE_MS })) {
    const numbers = lease.records.map((record) => Number(record.text()));
    worked.push({ partition: lease.partition, numbers, turn: turns++, isAcknowledged: await lease.ack() });
  }
  return worked;
}

export default {
  async fetch(request: Request): Promise<Response> {
    return Response.json(request.url.endsWith("/produce") ? await produce(await request.json()) : await consume());
  },
};
