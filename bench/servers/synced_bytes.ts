/**
 * A minimal durable server, which shows the best result that this runtime allows. It appends requests to one file,
 * syncs once for all waiting requests, and sends a fixed response. It does not parse or validate anything.
 */
import { concatBytes } from "../../src/bytes/concat.ts";
import type { Connection } from "../../src/platform/network.ts";
import { HTTP_LIMITS } from "../../src/server/listeners.ts";
import { currentPlatform } from "../runtime.ts";
import { entryOptions, serveUntilInputEnds } from "./serve.ts";

const options = entryOptions<{ readonly path: string; readonly requestBytes: number; readonly response: number[] }>();
const response = Uint8Array.from(options.response);
const { disk, network, httpServer } = await currentPlatform();
const file = await disk.open(options.path, "write");
const waiting: Uint8Array[] = [];
let [stored, position] = [Promise.resolve(), 0];

function store(bytes: Uint8Array): Promise<void> {
  if (waiting.push(bytes) > 1) return stored;
  return stored = stored.then(async () => {
    const all = concatBytes(waiting.splice(0));
    await file.writeAt(position, [all]);
    position += all.length;
    await file.sync();
  });
}

async function serve(connection: Connection): Promise<void> {
  let bytes = 0;
  for (let chunk = await connection.read(); chunk !== null; chunk = await connection.read()) {
    await store(chunk);
    bytes += chunk.length;
    await connection.write(Array(Math.floor(bytes / options.requestBytes)).fill(response));
    bytes %= options.requestBytes;
  }
}

const ANY = { host: "127.0.0.1", port: 0 };
const binary = await network.listen(
  ANY,
  (connection) => serve(connection).catch(() => {}).then(() => connection.close()),
);
const http = await httpServer.listen(ANY, async (_, context) => {
  await store(await context.readBody());
  return new Response("{}");
}, HTTP_LIMITS);
await serveUntilInputEnds({ binaryPort: binary.address.port, httpPort: http.address.port }, async () => {
  await Promise.all([binary.close(), http.stop(1_000)]);
});
