import assert from "node:assert/strict";
import { test } from "node:test";
import { memoryDisk } from "../../adapters/memory/disk.ts";
import { LIMITS } from "../../src/base/limits.ts";
import { settingsWith } from "../../src/base/settings.ts";
import type { Disk } from "../../src/platform/disk.ts";
import type { Tls } from "../../src/platform/tls.ts";
import { CertificateFiles } from "../../src/server/certificate_files.ts";
import { plainTextWarning, validateTlsConfig } from "../../src/server/listener_validation.ts";
import { currentPlatform } from "../adapters/current.ts";
import { certificateText } from "../certificates/certificates.ts";
import { ManualClock } from "../manual_clock.ts";

const SETTINGS = settingsWith({ tlsCert: "/tls/server.pem", tlsKey: "/tls/server.key" });

async function put(disk: Disk, path: string, text: string): Promise<void> {
  const file = await disk.open(path, "write");
  await file.truncate(0);
  await file.writeAt(0, [new TextEncoder().encode(text)]);
  await file.close();
}

/** Watches copies of the `server.pem` fixtures. `look` triggers one check. */
async function openFiles() {
  const files = memoryDisk();
  await files.createDirectory("/tls");
  const copy = (from: string, to: string): Promise<void> => put(files, `/tls/${to}`, certificateText(from));
  await copy("server.pem", "server.pem");
  await copy("server.key", "server.key");
  const clock = new ManualClock();
  const lines: string[] = [];
  const platform = { ...currentPlatform({ memory: true }), files, clock };
  const certificate = await CertificateFiles.open(platform, SETTINGS, (level, message) => {
    lines.push(`${level}: ${message}`);
  });
  assert.ok(certificate !== null);
  const look = async (): Promise<void> => {
    clock.advance(LIMITS.tlsFilesCheckMs);
    // The next check is scheduled when this one has finished.
    while (clock.pending === 0) await new Promise((resolve) => setTimeout(resolve, 0));
  };
  return { files, copy, certificate, lines, look, clock };
}

test("CertificateFiles reloads changed files at the next check and logs it", async () => {
  const { copy, certificate, lines, look } = await openFiles();
  const before = certificate.current();
  await look();
  assert.equal(certificate.current(), before);
  await copy("second-server.pem", "server.pem");
  await copy("second-server.key", "server.key");
  await look();
  assert.notEqual(certificate.current(), before);
  assert.deepEqual(lines, ["info: Reloaded the TLS certificate from /tls/server.pem, /tls/server.key"]);
  certificate.stop();
});

test("CertificateFiles keeps the old certificate for invalid files and logs once, at the second check", async () => {
  const { files, copy, certificate, lines, look } = await openFiles();
  const before = certificate.current();
  await copy("second-server.pem", "server.pem");
  await look();
  assert.deepEqual(lines, [], "the key may not have been replaced yet");
  await look();
  await look();
  assert.equal(certificate.current(), before);
  assert.deepEqual(lines, [
    "error: Cannot reload the TLS certificate from /tls/server.pem, /tls/server.key; keeping the old one: " +
    "the key belongs to another certificate",
  ]);
  await files.remove("/tls/server.pem");
  await look();
  await look();
  assert.match(lines[1]!, /^error: .* keeping the old one: Cannot .*\/tls\/server\.pem: not found/);
  // Restoring the original files logs nothing.
  await copy("server.pem", "server.pem");
  await look();
  await look();
  assert.equal(lines.length, 2);
  assert.equal(certificate.current(), before);
  await copy("second-server.pem", "server.pem");
  await copy("second-server.key", "server.key");
  await look();
  assert.notEqual(certificate.current(), before);
  certificate.stop();
});

test("CertificateFiles warns once about a certificate that expires within a week", async () => {
  const clock = new ManualClock();
  const lines: string[] = [];
  const day = 24 * 3_600_000;
  const files = memoryDisk();
  await files.createDirectory("/tls");
  await put(files, "/tls/server.pem", "x");
  await put(files, "/tls/server.key", "x");
  const tls: Tls = { serverIdentity: () => ({ expiresMs: clock.nowMs() + 7 * day + 1 }) };
  const platform = { ...currentPlatform({ memory: true }), files, clock, tls };
  const certificate = await CertificateFiles.open(platform, SETTINGS, (_level, message) => lines.push(message));
  assert.deepEqual(lines, []);
  clock.advance(LIMITS.tlsFilesCheckMs);
  assert.match(
    lines.join("\n"),
    /^The TLS certificate \/tls\/server\.pem expires at 2023-11-21T22:13:20\.001Z$/,
  );
  certificate!.stop();
});

test("CertificateFiles.open() rejects invalid files and names them", async () => {
  const files = memoryDisk();
  await files.createDirectory("/tls");
  const platform = { ...currentPlatform({ memory: true }), files, clock: new ManualClock() };
  const open = () => CertificateFiles.open(platform, SETTINGS, () => {});
  await assert.rejects(open, { code: "not_found" });
  await put(files, "/tls/server.pem", certificateText("server.pem"));
  await put(files, "/tls/server.key", certificateText("client.key"));
  await assert.rejects(open, {
    code: "invalid_config",
    message: "/tls/server.pem, /tls/server.key: the key belongs to another certificate",
  });
  await put(files, "/tls/server.key", "x".repeat(LIMITS.tlsFileBytesMax + 1));
  await assert.rejects(open, { code: "invalid_config", message: `/tls/server.key is larger than 1048576 bytes` });
  await put(files, "/tls/server.key", certificateText("server.key").padEnd(LIMITS.tlsFileBytesMax, "\n"));
  (await open())!.stop();
  assert.equal(await CertificateFiles.open(platform, settingsWith({}), () => {}), null);
});

test("validateTlsConfig() requires both a certificate and a key", () => {
  validateTlsConfig(settingsWith({}));
  validateTlsConfig({ ...SETTINGS, tlsClientCa: "ca" });
  assert.throws(() => validateTlsConfig(settingsWith({ tlsCert: "a" })), /--tls-key is missing/);
  assert.throws(() => validateTlsConfig(settingsWith({ tlsKey: "a" })), /--tls-cert is missing/);
  assert.throws(() => validateTlsConfig(settingsWith({ tlsClientCa: "a" })), /--tls-cert is missing/);
});

test("plainTextWarning() warns only about a public address without TLS", () => {
  assert.match(plainTextWarning(settingsWith({ host: "0.0.0.0" }))!, /0\.0\.0\.0 are not encrypted.*--tls-cert/);
  assert.equal(plainTextWarning(settingsWith({})), null);
  assert.equal(plainTextWarning({ ...SETTINGS, host: "0.0.0.0" }), null);
});
