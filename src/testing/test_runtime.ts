import type { Client, ClientOptions } from "../client/http/client_interface.ts";
import type { Cancel } from "../platform/clock.ts";
import type { Disk } from "../platform/disk.ts";
import type { HttpServer } from "../platform/http_server.ts";
import type { Platform } from "../platform/platform.ts";

/** What the test broker needs from a JavaScript runtime. */
export interface TestRuntime {
  /** Its `disk` is the host's file system. */
  readonly platform: Platform;
  createMemoryDisk(): Disk;
  /** The server keeps `connections` up to date: a function that closes each open connection, by `RequestContext.peer`. */
  createHttpServer(connections: Map<string, () => void>): HttpServer;
  createClient(url: string, options: ClientOptions): Client;
  printError(message: string): void;
  /** Keeps the process alive until canceled, which the timers of `Clock` do not. */
  keepAlive(): Cancel;
}
