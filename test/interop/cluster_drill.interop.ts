/** Verifies the quorum loss drill of docs/cluster.md by running it in a shell, unchanged except for the ports. */
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { ROOT } from "../../tools/paths.mjs";
import { currentPlatform } from "../adapters/current.ts";
import { createTemporaryDirectory } from "../adapters/temporary_directory.ts";
import { freeClusterPorts } from "../cluster/free_ports.ts";
import { HANG_MS_MAX } from "../test_timeout.ts";
import { type ProgramKind, shell, shellWord } from "../processes/sentinel_command.ts";
import { check, IS_NAMED, runChecks } from "./counted_checks.mjs";
import { install } from "./suite.mjs";

async function drill(kind: ProgramKind): Promise<void> {
  await using directory = await createTemporaryDirectory();
  const { path } = directory;
  const ports = await freeClusterPorts(currentPlatform().network, 4);
  const [lines] = /^nodes=[^`]+/m.exec(await readFile(join(ROOT, "docs/cluster.md"), "utf8"))!;
  await writeFile(join(path, "drill"), lines.replace(/8\d80/g, "0").replace(/9(\d)92/g, (_, at) => String(ports[at])));
  await writeFile(join(path, "sentinel"), `#!/bin/sh\nexec ${shellWord(kind)} "$@"\n`, { mode: 0o755 });
  const variables = `PATH="$PWD:$PATH" SENTINEL_BROKER=localhost:${ports[0]}`;
  // `timeout` also kills the nodes.
  const { code, out, errors } = await shell(
    `cd '${path}' && ${variables} timeout -s KILL ${HANG_MS_MAX / 1_000 - 1} sh drill`,
  );
  assert.equal(code, 0, out + errors);
  assert.match(out, /without these nodes: 3, 4\n[^]*^Recovery complete\. When nodes (1, 2|2, 1) /m);
  // The record may have been stored only on the two lost disks, in which case it is not guaranteed to survive.
  assert.match(out, /^drill +0 +[12] +from offset [1-9]/m.test(out) ? /^before\nafter$/m : /^after$/m);
}

await runChecks(async () => {
  install("timeout", ["--version"]);
  for (const kind of IS_NAMED ? ["bun", "deno"] as const : ["bun"] as const) {
    await check(
      `the cluster recovers from two disks after losing the other two, on ${kind}`,
      () => drill(kind),
    );
  }
});
