/** Verifies that many small compressed requests, each within its limit, cannot exhaust memory when decompressed. */
import { equal, ok } from "node:assert/strict";
import { connect } from "node:net";
import { gzipSync } from "node:zlib";
import { httpRequest } from "../../bench/http_client.ts";
import { residentBytes } from "../../bench/server_process.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { deepTest } from "../test_size.ts";
import { addressOf, startBroker } from "./broker_process.ts";

const BODIES = 400;
const OPENED_BYTES = 4_000_000;

deepTest("HTTP API does not decompress all concurrent request bodies at the same time", async () => {
  await using directory = await createTemporaryDirectory();
  await using broker = await startBroker({ dataPath: directory.path });
  const headers = { "content-type": "application/cbor", "content-encoding": "gzip" };
  const request = httpRequest("POST", "/v1/topics/t/records", headers, gzipSync(new Uint8Array(OPENED_BYTES)));
  const startBytes = await residentBytes(broker.pid);
  const grownBytes = await Promise.all(Array.from({ length: BODIES }, async () => {
    const socket = connect(addressOf(new URL(broker.http).host));
    socket.write(request);
    const response = await new Promise((resolve, reject) => socket.once("data", resolve).on("error", reject));
    socket.destroy();
    equal(String(response).split(" ")[1], "400");
    return await residentBytes(broker.pid) - startBytes;
  }));
  const peakBytes = Math.max(...grownBytes);
  ok(peakBytes < 0.6 * BODIES * OPENED_BYTES, `${peakBytes} bytes more memory`);
});
