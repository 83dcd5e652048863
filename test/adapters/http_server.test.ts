import { systemClock } from "../../adapters/node/clock.ts";
import { createHttpServer } from "../../adapters/node/http_server.ts";
import { certificateText, serverFiles } from "../certificates/certificates.ts";
import { describeHttpServer } from "../conformance/http_server.ts";
import { describeHttpServerTimes } from "../conformance/http_server_times.ts";
import { currentPlatform, currentRuntime } from "./current.ts";

const { httpServer, tls } = currentPlatform();
describeHttpServer(currentRuntime, { httpServer, countsConnections: currentRuntime !== "bun" });
if (currentRuntime === "bun") {
  // Bun uses this server for a listener that requires authentication and is not on loopback.
  describeHttpServer("bun with node:http", { httpServer: createHttpServer(systemClock), countsConnections: true });
}

const identity = tls.serverIdentity(serverFiles());
const served = { identity: () => identity, authorities: certificateText("ca.pem") };
describeHttpServer(`${currentRuntime} with TLS`, { httpServer, countsConnections: true, tls: served });
describeHttpServerTimes([
  { name: currentRuntime, httpServer },
  { name: "the same with TLS", httpServer, tls: served },
]);
