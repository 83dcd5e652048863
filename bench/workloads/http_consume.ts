/** `http-consume`: reads full CBOR pages from the log. The baseline is a handler that returns a recorded page. */
import { writeFile } from "node:fs/promises";
import { encodeCbor } from "../../src/cbor/encode_cbor.ts";
import { compareServers } from "../compare_servers.ts";
import { HttpLoadClient, httpRequest, sendHttpRequest } from "../http_client.ts";
import { textValue } from "../payloads.ts";
import { startServerProcess } from "../server_process.ts";
import type { Workload } from "../workload.ts";

const RECORDS = 1_000;
const VALUE_BYTES = 1_000;
const CONNECTIONS = 8;
const PAGES = 16;

export const httpConsume: Workload = {
  name: "http-consume",
  summary: "CBOR pages of 1,000 x 1 KB read from log files, compared with a handler that returns a recorded page",
  async run(context) {
    const { network } = context.platform;
    const broker = await startServerProcess("broker", { dataPath: `${context.directory}/data` });
    const port = broker.addresses.httpPort!;
    const headers = { "content-type": "application/cbor", accept: "application/cbor" };
    const records = Array.from({ length: RECORDS }, (_, index) => ({ value: textValue(VALUE_BYTES, index + 1) }));
    const produce = httpRequest("POST", "/v1/topics/bench/records?partition=0", headers, encodeCbor({ records }));
    for (let page = 0; page < PAGES; page++) await sendHttpRequest(network, port, produce);
    const responsePath = `${context.directory}/response`;
    const pageFrom = (page: number) => {
      const query = `from=${page * RECORDS}&limit=${RECORDS}&maxBytes=4000000`;
      return httpRequest("GET", `/v1/topics/bench/partitions/0/records?${query}`, { accept: "application/cbor" });
    };
    await writeFile(responsePath, await sendHttpRequest(network, port, pageFrom(0)));
    const handler = await startServerProcess("http_handler", { responsePath });
    const ready = httpRequest("GET", "/recorded", { accept: "application/cbor" });
    try {
      const ours: HttpLoadClient[] = [];
      // Each connection reads a different page. Most pages come from the file, as they would for a lagging consumer.
      for (let index = 0; index < CONNECTIONS; index++) {
        ours.push(...await HttpLoadClient.open(network, port, pageFrom(index), 1));
      }
      const baseline = await HttpLoadClient.open(network, handler.addresses.httpPort!, ready, CONNECTIONS);
      const names = { workload: "http-consume", prefix: "", beside: "recorded responses", records: RECORDS };
      const baselineServer = { server: handler, clients: baseline };
      return await compareServers(context, names, baselineServer, { server: broker, clients: ours });
    } finally {
      await Promise.all([broker.stop(), handler.stop()]);
    }
  },
};
