/** Verifies that topic names do not collide with each other or with reserved directory names. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { verifyDataDirectory } from "../../src/storage/segments/verify_data_directory.ts";
import { IN_DIRECTORIES, openBroker, produce, values } from "../broker/broker_fixture.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";

test("a topic named like a deleted directory survives a restart", async () => {
  const { broker, disk } = await openBroker(IN_DIRECTORIES);
  await produce(broker, ".deleted-orders", "precious");
  await broker.close();
  await using next = await openBroker(IN_DIRECTORIES, disk);
  assert.deepEqual(next.report.offline, []);
  assert.deepEqual(await values(next.broker, ".deleted-orders"), ["precious"]);
});

test(
  "creating a topic that differs only in case keeps the existing topic on a case-insensitive file system",
  async () => {
    const disk = ignoringCase(new FaultyDisk());
    const { broker } = await openBroker(IN_DIRECTORIES, disk);
    await produce(broker, "orders", "precious");
    await broker.createTopic("Orders").catch(() => {});
    await broker.close();
    await using next = await openBroker(IN_DIRECTORIES, disk);
    assert.deepEqual(next.report.offline, []);
    assert.deepEqual(await values(next.broker, "orders"), ["precious"]);
  },
);

test("log verify reports no corruption after a crash during topic deletion", async () => {
  const disk = new FaultyDisk();
  const { broker } = await openBroker(IN_DIRECTORIES, disk);
  await produce(broker, "orders", "x");
  const images: FaultyDisk[] = [];
  disk.after = ({ operation, path }) => {
    if (operation === "remove" && path.includes(".deleted")) images.push(disk.crash("kill"));
  };
  await broker.deleteTopic("orders");
  disk.after = () => {};
  await broker.close();
  assert.ok(images.length > 2);
  const findings: string[] = [];
  for (const image of images) {
    await verifyDataDirectory(image, "/data", {
      onFinding: ({ severity, path, detail }) => void findings.push(`${severity}: ${path}: ${detail}`),
    });
  }
  assert.deepEqual(findings.filter((finding) => finding.startsWith("corruption")), []);
});

/** Makes the disk case-insensitive, as on macOS. */
function ignoringCase(disk: FaultyDisk): FaultyDisk {
  return new Proxy(disk, {
    get(target, name): unknown {
      const value: unknown = Reflect.get(target, name, target);
      if (typeof value !== "function") return value;
      return (...args: unknown[]): unknown =>
        value.apply(
          target,
          args.map((arg) => typeof arg === "string" && arg.startsWith("/") ? arg.toLowerCase() : arg),
        );
    },
  });
}
