/**
 * `native-produce`: produces durably over the native protocol. The two baseline servers store nothing: one echoes each
 * frame, and the other sends a recorded broker reply.
 */
import { writeFile } from "node:fs/promises";
import { compareServers } from "../compare_servers.ts";
import { FrameLoadClient, requestFrame, sendFrame } from "../frame_client.ts";
import { createBatch } from "../payloads.ts";
import { type ServerProcess, startServerProcess } from "../server_process.ts";
import type { Workload } from "../workload.ts";

const RECORDS = 1_000;
const VALUE_BYTES = 100;
const IN_FLIGHT = 16;

export const nativeProduce: Workload = {
  name: "native-produce",
  summary: "native batches of 1,000 x 100 B with fsync, compared with servers that only echo or acknowledge",
  async run(context) {
    const { network } = context.platform;
    const frame = requestFrame("produce", {
      topic: "bench",
      partition: 0,
      batch: createBatch(RECORDS, VALUE_BYTES).bytes,
    });
    const broker = await startServerProcess("broker", { dataPath: `${context.directory}/data` });
    const replyPath = `${context.directory}/reply`;
    await writeFile(replyPath, await sendFrame(network, broker.addresses.binaryPort!, frame));
    const echo = await startServerProcess("frames", { replyPath: null });
    const responder = await startServerProcess("frames", { replyPath });
    const loaded = async (server: ServerProcess) => {
      const port = server.addresses.binaryPort!;
      return { server, clients: await FrameLoadClient.open({ network, port, frames: [frame], inFlight: IN_FLIGHT }) };
    };
    const names = { workload: "native-produce", records: RECORDS };
    const echoLabels = { ...names, prefix: "", beside: "frame echo", target: { of: "ratio", atLeast: 0.5 } } as const;
    const responderLabels = { ...names, prefix: "unechoed_", beside: "recorded replies" };
    try {
      return [
        ...await compareServers(context, echoLabels, await loaded(echo), await loaded(broker)),
        ...await compareServers(context, responderLabels, await loaded(responder), await loaded(broker)),
      ];
    } finally {
      await Promise.all([broker.stop(), echo.stop(), responder.stop()]);
    }
  },
};
