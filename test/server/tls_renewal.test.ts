/** Tests certificate renewal on a real broker, with certificates from `deploy/tls/certificate.sh`. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { connect } from "node:tls";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { memoryDisk } from "../../adapters/memory/disk.ts";
import { settingsWith } from "../../src/base/settings.ts";
import { startServer } from "../../src/server/server.ts";
import { currentPlatform } from "../adapters/current.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { deepTest } from "../test_size.ts";

const SCRIPT = fileURLToPath(new URL("../../deploy/tls/certificate.sh", import.meta.url));

deepTest("server presents a renewed certificate on both ports without a restart", async () => {
  await using directory = await createTemporaryDirectory();
  const make = (...args: string[]) => promisify(execFile)("sh", [SCRIPT, directory.path, ...args]);
  await make("server", "localhost", "127.0.0.1");
  await make("client", "orders-app");
  const text = (name: string): Promise<string> => readFile(`${directory.path}/${name}`, "utf8");
  const client = { ca: await text("ca.pem"), cert: await text("orders-app.pem"), key: await text("orders-app.key") };
  /** Returns the serial number of the certificate that a port presents. */
  const shown = (port: number): Promise<string> =>
    new Promise((resolve, reject) => {
      const socket = connect({ port, host: "127.0.0.1", ...client }, () => {
        resolve(socket.getPeerCertificate().serialNumber);
        socket.destroy();
      });
      socket.on("error", reject);
    });

  const settings = settingsWith({
    data: "/data",
    memory: true,
    port: 0,
    httpPort: 0,
    tlsCert: `${directory.path}/server.pem`,
    tlsKey: `${directory.path}/server.key`,
    tlsClientCa: `${directory.path}/ca.pem`,
    tlsFilesCheckMs: 20,
  });
  let whenRenewed: () => void = () => {};
  const renewed = new Promise<void>((resolve) => whenRenewed = resolve);
  const server = await startServer({ ...currentPlatform(), disk: memoryDisk() }, settings, {
    log: (_level, message) => message.includes("Reloaded the TLS certificate") && whenRenewed(),
  });
  const before = await shown(server.binary.port);
  assert.equal(await shown(server.http.port), before);
  await make("server", "localhost", "127.0.0.1");
  await renewed;
  const after = await shown(server.binary.port);
  assert.notEqual(after, before);
  assert.equal(await shown(server.http.port), after);
  await server.stop(0);
});
