/**
 * Generates background load on a Kafka broker until standard input closes. One connection produces 0.9 MB per request,
 * and another fetches 8 MB per request.
 */
import { KafkaConnection } from "../kafka_connection.ts";
import { assertSuccess, fetchRequest, produceRequest } from "../kafka_frames.ts";
import { createBatch } from "../payloads.ts";
import { currentPlatform } from "../runtime.ts";
import { entryOptions, serveUntilInputEnds } from "./serve.ts";

const LARGE_BYTES = 900_000;
const FETCH_BYTES = 8_000_000;

const { port, topic } = entryOptions<{ readonly port: number; readonly topic: string }>();
const { network } = await currentPlatform();
const produce = produceRequest(topic, 0, createBatch(Math.floor(LARGE_BYTES / 1_010), 1_000).bytes);
const fetch = fetchRequest(topic, 0, 0, FETCH_BYTES);
const writer = await KafkaConnection.open(network, port);
const reader = await KafkaConnection.open(network, port);
for (let sent = 0; sent < FETCH_BYTES; sent += LARGE_BYTES) assertSuccess("produce", await writer.send(produce));

let isDone = false;
const exchanges = [
  async () => assertSuccess("produce", await writer.send(produce)),
  async () => assertSuccess("fetch", await reader.send(fetch)),
].map(async (exchange) => {
  while (!isDone) await exchange();
});

await serveUntilInputEnds({}, async () => {
  isDone = true;
  await Promise.all(exchanges);
  writer.close();
  reader.close();
});
