/** Names of topics and of directories that come too near to each other. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { verifyDataDirectory } from "../../src/storage/segments/verify_data_directory.ts";
import { IN_DIRECTORIES, openBroker, produce, values } from "../broker/broker_fixture.ts";
import { FaultyDisk } from "../storage/faulty_disk.ts";

test("a topic whose name begins like a removed directory survives a start", async () => {
  const { broker, disk } = await openBroker(IN_DIRECTORIES);
  await produce(broker, ".deleted-orders", "precious");
  await broker.close();
  await using next = await openBroker(IN_DIRECTORIES, disk);
  assert.deepEqual(next.report.offline, []);
  assert.deepEqual(await values(next.broker, ".deleted-orders"), ["precious"]);
});

test(
  "topics whose names differ in case alone live beside each other where files ignore case",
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

test("log verify calls a crash during the deletion of a topic no damage", async () => {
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

/** A disk whose names ignore case, as macOS has it. */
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
