import { equal } from "node:assert/strict";
import { test } from "node:test";
import { SETTINGS } from "../../src/base/settings.ts";
import { startServer } from "../../src/server/server.ts";
import { currentPlatform } from "../adapters/current.ts";

test("raw HTTP produce honors a message.max.bytes that was raised at runtime", async () => {
  const settings = SETTINGS.parse({ data: "/data", memory: true, port: 0, httpPort: 0 });
  const server = await startServer(currentPlatform({ memory: true }), settings, { log: () => {} });
  try {
    const config = { "message.max.bytes": "2000000" };
    await server.broker.alterBrokerConfig({ node: null, config, replacesConfig: false });
    for (const topicState of ["missing", "existing"]) {
      const response = await fetch(`http://127.0.0.1:${server.http.port}/v1/topics/photos/raw`, {
        method: "POST",
        headers: { "content-type": "application/octet-stream" },
        body: new Uint8Array(1_500_000),
      });
      equal(response.ok, true, `${topicState}: ${await response.text()}`);
    }
  } finally {
    await server.stop(1_000);
  }
});
