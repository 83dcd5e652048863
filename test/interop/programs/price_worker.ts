/**
 * A Worker for workerd. `/produce` stores the numbers in the request body, and `/consume` leases and acknowledges all
 * available records.
 */
import { env } from "node:process";
import { createClient } from "../../../adapters/web/client.ts";

const log = createClient(env["SENTINEL_URL"]!);

/** One call of the job handler. */
export interface ProcessedJob {
  readonly partition: number;
  readonly number: number;
  readonly attempt: number;
  /** The processing order. Both consumers run in one isolate and share the counter. */
  readonly sequence: number;
}

let nextSequence = 0;

async function produce(numbers: readonly number[]): Promise<number[]> {
  const producer = log.producer("prices");
  const results = Promise.all(numbers.map((number) => producer.send({ key: `k${number % 101}`, value: number })));
  await producer.close();
  return (await results).map(({ partition }) => partition);
}

async function consume(): Promise<ProcessedJob[]> {
  const processed: ProcessedJob[] = [];
  await log.queue<number>("prices", { group: "pricer" }).work(({ record, data, attempt }) => {
    processed.push({ partition: record.partition, number: data, attempt, sequence: nextSequence++ });
  }, { concurrency: 500, drain: true, onError: () => {} }).done;
  return processed;
}

export default {
  async fetch(request: Request): Promise<Response> {
    return Response.json(request.url.endsWith("/produce") ? await produce(await request.json()) : await consume());
  },
};
