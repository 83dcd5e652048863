/** `tls`: produces the same records to identically configured brokers with and without TLS. */
import { compareServers } from "../compare_servers.ts";
import { FrameLoadClient, requestFrame } from "../frame_client.ts";
import { createBatch } from "../payloads.ts";
import { type ServerProcess, startServerProcess } from "../server_process.ts";
import { clientTls } from "../../test/certificates/certificates.ts";
import type { Workload } from "../workload.ts";

const VALUE_BYTES = 100;
const IN_FLIGHT = 16;

export const tls: Workload = {
  name: "tls",
  summary: "batches of 1,000 x 100 B and of 1 x 100 B over TLS, compared with plaintext",
  async run(context) {
    const { network } = context.platform;
    const [plain, encrypted] = await Promise.all(
      [false, true].map((isEncrypted) =>
        startServerProcess("broker", { dataPath: `${context.directory}/${isEncrypted}`, isEncrypted })
      ),
    );
    try {
      const measurements = [];
      for (const records of [1_000, 1]) {
        const batch = createBatch(records, VALUE_BYTES).bytes;
        const frames = [requestFrame("produce", { topic: "bench", partition: 0, batch })];
        const loaded = async (server: ServerProcess, client = {}) => {
          const port = server.addresses.binaryPort!;
          const clients = await FrameLoadClient.open({ network, port, frames, inFlight: IN_FLIGHT, ...client });
          return { server, clients };
        };
        const names = { workload: "tls", records, prefix: records === 1 ? "small_" : "", beside: "without TLS" };
        const withTls = await loaded(encrypted!, { tls: clientTls() });
        measurements.push(...await compareServers(context, names, await loaded(plain!), withTls));
      }
      return measurements;
    } finally {
      await Promise.all([plain!.stop(), encrypted!.stop()]);
    }
  },
};
