/** A real broker with a secret, on loopback and in memory, with clients for its protocols. */
import { memoryDisk } from "../../adapters/memory/disk.ts";
import { type Settings, settingsWith } from "../../src/base/settings.ts";
import { connectNative } from "../../src/client/native/native_client.ts";
import type { Credentials } from "../../src/client/native/security_admin.ts";
import { adminPasswords, generateSecret } from "../../src/sasl/secret_file.ts";
import type { AuditFields } from "../../src/security/audit_log.ts";
import { startServer } from "../../src/server/server.ts";
import { currentPlatform } from "../adapters/current.ts";
import { KafkaConnection } from "./kafka_connection.ts";

export async function openServer(overrides: Partial<Settings> = {}) {
  const disk = memoryDisk();
  const platform = { ...currentPlatform({ memory: true }), disk, files: disk };
  const secret = generateSecret(platform.random);
  await platform.disk.createDirectory("/");
  const file = await platform.disk.open("/secret", "create");
  await file.writeAt(0, [new TextEncoder().encode(`${secret}\n`)]);
  await file.close();
  const lines: string[] = [];
  const settings = settingsWith({
    data: "/data",
    port: 0,
    httpPort: 0,
    memory: true,
    secretFile: "/secret",
    ...overrides,
  });
  const events: AuditFields[] = [];
  const server = await startServer(platform, settings, {
    log: (_level, line, audit) => {
      lines.push(line);
      if (audit !== undefined) events.push(audit);
    },
  });
  const password = (adminPasswords(secret) as readonly string[])[0]!;
  return {
    platform,
    secret,
    password,
    lines,
    events,
    server,
    admin: { user: "admin", password, platform } satisfies Credentials,
    native: (credentials?: Credentials) =>
      connectNative(platform.network, platform.clock, server.binary, credentials === undefined ? {} : { credentials }),
    http: async (path: string, token?: string) => {
      const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
      const response = await fetch(`http://127.0.0.1:${server.http.port}${path}`, { headers });
      return { status: response.status, text: await response.text(), headers: response.headers };
    },
    kafka: () => KafkaConnection.open(platform, server.binary),
    [Symbol.asyncDispose]: () => server.stop(1_000),
  };
}
