import { clearInterval, setInterval } from "node:timers";
import { formatAddress } from "../../src/base/address.ts";
import type { Platform } from "../../src/platform/platform.ts";
import type { TestRuntime } from "../../src/testing/test_runtime.ts";
import { memoryDisk } from "../memory/disk.ts";
import { createClient } from "../web/client.ts";
import { createHttpServer } from "./http_server.ts";

/** Captured at load time, because a test may install fake timers. */
const real = { setInterval, clearInterval };

/** Serves HTTP with `node:http` on every runtime, because `Bun.serve` cannot close a single connection. */
export function testRuntime(platform: Platform): TestRuntime {
  return {
    platform,
    createMemoryDisk: memoryDisk,
    createHttpServer: (connections) =>
      createHttpServer(platform.clock, (socket) => {
        const peer = formatAddress({ host: socket.remoteAddress ?? "", port: socket.remotePort ?? 0 });
        connections.set(peer, () => socket.destroy());
        socket.once("close", () => connections.delete(peer));
      }),
    createClient,
    printError: (message) => console.error(message),
    keepAlive() {
      const timer = real.setInterval(() => {}, 2 ** 30);
      return () => real.clearInterval(timer);
    },
  };
}
