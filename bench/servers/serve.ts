/** Helpers for the server entry points, which print their ports and exit when standard input closes. */
import process from "node:process";
import type { ServerAddresses } from "../server_process.ts";

/** Parses the entry point's JSON argument. */
export function entryOptions<Options>(): Options {
  return JSON.parse(process.argv[2] ?? "{}") as Options;
}

/** Prints the addresses and waits for standard input to close. Then stops the server and exits. */
export async function serveUntilInputEnds(addresses: ServerAddresses, stop: () => Promise<void>): Promise<void> {
  const ended = new Promise<void>((resolve) => {
    process.stdin.on("end", () => resolve());
    process.stdin.on("error", () => resolve());
    process.stdin.resume();
  });
  process.stdout.write(`${JSON.stringify(addresses)}\n`);
  await ended;
  await stop();
  process.exit(0);
}
