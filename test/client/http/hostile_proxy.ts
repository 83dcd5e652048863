/** A fault-injecting HTTP/1.1 proxy on raw sockets. */
import { once } from "node:events";
import { createServer, type Socket } from "node:net";

/** The fault to inject into one request. Requests without a fault are forwarded normally. */
export type Fault =
  /** Closes the connection without forwarding the request. */
  | "refused"
  /** Forwards the request and drops the response. */
  | "response lost"
  /** Sends half of the body, less than Content-Length declares. */
  | "response truncated"
  /** Sends half of the body without Content-Length, so that the HTTP framing does not reveal the truncation. */
  | "response ends early"
  /** For streams: forwards this many bytes of the body, then closes the connection. */
  | { readonly bytes: number }
  /** Responds without contacting the broker. */
  | { readonly status: number; readonly body: string; readonly headers?: Readonly<Record<string, string>> };

export interface HostileProxy extends AsyncDisposable {
  readonly url: string;
  /** The URL of the upstream broker. */
  target: string;
  /** The faults for the next requests, in order. */
  readonly faults: Fault[];
}

export async function startHostileProxy(target: string): Promise<HostileProxy> {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on("close", () => sockets.delete(socket));
    socket.on("error", () => {});
    let received = Buffer.alloc(0);
    const onData = (chunk: Buffer): void => {
      received = Buffer.concat([received, chunk]);
      const headEnd = received.indexOf("\r\n\r\n");
      if (headEnd === -1) return;
      const head = received.toString("latin1", 0, headEnd);
      const length = Number(/^content-length: *(\d+)/im.exec(head)?.[1] ?? 0);
      if (received.length < headEnd + 4 + length) return;
      socket.off("data", onData);
      handleRequest(proxy, socket, head, received.subarray(headEnd + 4)).catch(() => {}).finally(() =>
        socket.destroy()
      );
    };
    socket.on("data", onData);
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as { port: number };
  const proxy: HostileProxy = {
    url: `http://127.0.0.1:${port}`,
    target,
    faults: [],
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.destroy();
      server.close();
      await once(server, "close");
    },
  };
  return proxy;
}

async function handleRequest(proxy: HostileProxy, socket: Socket, head: string, body: Buffer): Promise<void> {
  const fault = proxy.faults.shift();
  if (fault === "refused") return;
  const [line, ...fields] = head.split("\r\n");
  const [method, path] = line!.split(" ");
  if (typeof fault === "object" && "status" in fault) {
    await write(
      socket,
      headOf(fault.status, { ...fault.headers, "content-length": String(fault.body.length) }) + fault.body,
    );
    return;
  }
  const headers = fields.map((field) => field.split(/: */, 2) as [string, string])
    .filter(([name]) => !/^(?:host|connection|content-length|accept-encoding)$/i.test(name));
  const stop = new AbortController();
  socket.on("close", () => stop.abort());
  const response = await fetch(proxy.target + path, {
    method: method!,
    headers: [...headers, ["accept-encoding", "identity"]],
    ...(body.length === 0 ? {} : { body: new Uint8Array(body) }),
    signal: stop.signal,
  });
  const kept = Object.fromEntries(
    [...response.headers].filter(([name]) =>
      !/^(?:connection|content-length|transfer-encoding|keep-alive)$/.test(name)
    ),
  );
  if (/^text\/event-stream|ndjson|cbor-seq/.test(response.headers.get("content-type") ?? "")) {
    await write(socket, headOf(response.status, kept));
    let remaining = typeof fault === "object" ? fault.bytes : Infinity;
    for await (const chunk of response.body!) {
      await write(socket, chunk.subarray(0, remaining));
      remaining -= chunk.length;
      if (remaining <= 0) break;
    }
    stop.abort();
    return;
  }
  const bytes = new Uint8Array(await response.arrayBuffer());
  if (fault === "response lost") return;
  const isComplete = fault === undefined;
  const length = fault === "response ends early" ? {} : { "content-length": String(bytes.length) };
  await write(socket, headOf(response.status, { ...kept, ...length }));
  await write(socket, isComplete ? bytes : bytes.subarray(0, bytes.length >> 1));
}

function headOf(status: number, headers: Readonly<Record<string, string>>): string {
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
  return `HTTP/1.1 ${status} Status\r\n${lines.join("")}connection: close\r\n\r\n`;
}

/** Resolves once the data is flushed to the OS. Destroying the socket earlier would discard it. */
function write(socket: Socket, data: string | Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => socket.write(data, (error) => error ? reject(error) : resolve()));
}
