/** `native-fetch`: fetches from the log over the native protocol. The baseline server sends a recorded reply. */
import { writeFile } from "node:fs/promises";
import { compareServers } from "../compare_servers.ts";
import { FrameLoadClient, requestFrame, sendFrame } from "../frame_client.ts";
import { runLoad } from "../load.ts";
import { createBatch } from "../payloads.ts";
import { type ServerProcess, startServerProcess } from "../server_process.ts";
import type { Workload } from "../workload.ts";

const RECORDS = 1_000;
const VALUE_BYTES = 100;
const IN_FLIGHT = 4;

export const nativeFetch: Workload = {
  name: "native-fetch",
  summary: "native fetches of 1,000 x 100 B from log files, compared with a server that sends a recorded reply",
  async run(context) {
    const { network, clock } = context.platform;
    const broker = await startServerProcess("broker", { dataPath: `${context.directory}/data` });
    const port = broker.addresses.binaryPort!;
    const produce = requestFrame("produce", {
      topic: "bench",
      partition: 0,
      batch: createBatch(RECORDS, VALUE_BYTES).bytes,
    });
    // Far more than the tail cache holds, so that most fetches read from the file.
    const batches = context.isSmoke ? 8 : 200;
    const filler = await FrameLoadClient.open({ network, port, frames: [produce], inFlight: batches });
    await runLoad(clock, filler, 0);
    filler[0]!.close();
    const fetches = Array.from(
      { length: batches },
      (_, batch) => requestFrame("fetch", { topic: "bench", partition: 0, offset: batch * RECORDS }),
    );
    const replyPath = `${context.directory}/reply`;
    await writeFile(replyPath, await sendFrame(network, port, fetches[0]!));
    const baseline = await startServerProcess("frames", { replyPath });
    const loaded = async (server: ServerProcess) => {
      const options = { network, port: server.addresses.binaryPort!, frames: fetches, inFlight: IN_FLIGHT };
      return { server, clients: await FrameLoadClient.open(options) };
    };
    const names = { workload: "native-fetch", prefix: "", beside: "recorded replies", records: RECORDS };
    try {
      return await compareServers(context, names, await loaded(baseline), await loaded(broker));
    } finally {
      await Promise.all([broker.stop(), baseline.stop()]);
    }
  },
};
