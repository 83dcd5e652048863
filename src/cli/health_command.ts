import { z } from "zod";
import { parseAddress } from "../base/address.ts";
import { SentinelError } from "../base/errors.ts";
import type { Connection } from "../platform/network.ts";
import { clientFlags, readClientTls } from "./client_flags.ts";
import { type Command, type CommandContext, EXIT_DONE, fail, readFlags, refuse } from "./command.ts";
import { flag, text } from "./flags.ts";

const healthFlags = () =>
  z.object({
    http: flag(text().default("localhost:8080"), {
      valueName: "HOST:PORT",
      environment: "SENTINEL_HTTP",
      help: "the address of the HTTP API",
    }),
    tls: clientFlags.tls,
    tlsCa: clientFlags.tlsCa,
    tlsCert: clientFlags.tlsCert,
    tlsKey: clientFlags.tlsKey,
  });

const NOTES = `
Exit code 0 when the broker takes work, 1 when it starts, stops or does not answer: for health checks of containers.`;

/** An answer's first line is enough: it has the status. */
const ANSWER_BYTES_MAX = 64 * 1024;

export const healthCommand: Command = { name: "health", summary: "Ask whether a broker is ready", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "health", healthFlags(), args, NOTES);
  if (typeof read === "number") return read;
  const address = parseAddress(read.values.http);
  if (address === null) return await refuse(context, `Error: -http ${read.values.http} is not host:port`);
  try {
    const { tls } = await readClientTls(context.platform, read.values);
    const connection = await context.platform.network.connect(address, tls);
    const line = await askReadiness(connection, read.values.http);
    if (!/^HTTP\/1\.[01] 200 /.test(line)) throw new SentinelError("shutting_down", `It answers ${line}`);
    context.output.line("ready");
    await context.output.flush();
    return EXIT_DONE;
  } catch (thrown) {
    return await fail(context, "The broker is not ready", thrown);
  }
}

/** The first line of the answer to `GET /readyz`. */
async function askReadiness(connection: Connection, host: string): Promise<string> {
  try {
    const request = `GET /readyz HTTP/1.1\r\nhost: ${host}\r\nconnection: close\r\n\r\n`;
    await connection.write([new TextEncoder().encode(request)]);
    let answer = "";
    while (!answer.includes("\r\n") && answer.length < ANSWER_BYTES_MAX) {
      const chunk = await connection.read();
      if (chunk === null) break;
      answer += new TextDecoder().decode(chunk);
    }
    return answer.split("\r\n", 1)[0]!;
  } finally {
    connection.close();
  }
}
