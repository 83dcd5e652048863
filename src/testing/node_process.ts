/**
 * Stands in for the operating system process of one run of a node. It owns the node's timers, files and sockets, so
 * that `kill` can take them all away at once. After that, no timer fires and no disk operation starts or completes, so
 * the node's code makes no more progress and is garbage collected.
 */
import type { Cancel, Clock } from "../platform/clock.ts";
import type { Disk, DiskFile, DiskLock } from "../platform/disk.ts";
import type { HttpListener, HttpServer } from "../platform/http_server.ts";
import type { Connection, Listener, Network } from "../platform/network.ts";
import type { Activity } from "./activity.ts";
import type { PeerSwitch } from "./peer_switch.ts";

const never = <Result>(): Promise<Result> => new Promise(() => {});

export class NodeProcess {
  /** Filled by the HTTP server. See `TestRuntime.createHttpServer`. */
  readonly httpConnections = new Map<string, () => void>();
  readonly #activity: Activity;
  readonly #timers = new Set<Cancel>();
  readonly #diskOperations = new Set<Promise<unknown>>();
  readonly #files = new Set<DiskFile>();
  readonly #locks = new Set<DiskLock>();
  readonly #listeners = new Set<Listener>();
  readonly #httpListeners = new Set<HttpListener>();
  /** Each open connection, and whether it is a client's. */
  readonly #connections = new Map<Connection, boolean>();
  #isKilled = false;

  constructor(activity: Activity) {
    this.#activity = activity;
  }

  get isKilled(): boolean {
    return this.#isKilled;
  }

  closeClientConnections(): void {
    for (const [connection, isClient] of this.#connections) if (isClient) connection.close({ abort: true });
    for (const close of this.httpConnections.values()) close();
  }

  /** Takes effect immediately. Resolves when the ports and the data directory can be used again. Call it once. */
  async kill(): Promise<void> {
    this.#isKilled = true;
    for (const cancel of this.#timers) cancel();
    const closing = [
      ...[...this.#listeners].map((listener) => listener.close()),
      ...[...this.#httpListeners].map((listener) => listener.stop(0)),
    ];
    for (const connection of this.#connections.keys()) connection.close({ abort: true });
    this.closeClientConnections();
    await Promise.allSettled([...closing, ...this.#diskOperations]);
    await Promise.allSettled([...this.#files].map((file) => file.close()));
    await Promise.allSettled([...this.#locks].map((lock) => lock.release()));
  }

  clock(shared: Clock): Clock {
    return {
      nowMs: () => shared.nowMs(),
      monotonicMs: () => shared.monotonicMs(),
      after: (delayMs, run) => {
        if (this.#isKilled) return () => {};
        const cancel = shared.after(delayMs, () => {
          this.#timers.delete(cancel);
          run();
        });
        this.#timers.add(cancel);
        return () => {
          this.#timers.delete(cancel);
          cancel();
        };
      },
    };
  }

  disk(disk: Disk): Disk {
    return {
      open: (path, mode) => this.#io(async () => this.#file(await disk.open(path, mode))),
      list: (path) => this.#io(() => disk.list(path)),
      status: (path) => this.#io(() => disk.status(path)),
      createDirectory: (path) => this.#io(() => disk.createDirectory(path)),
      rename: (from, to) => this.#io(() => disk.rename(from, to)),
      remove: (path) => this.#io(() => disk.remove(path)),
      syncDirectory: (path) => this.#io(() => disk.syncDirectory(path)),
      lock: (path) => this.#io(async () => this.#lock(await disk.lock(path))),
      space: (path) => this.#io(() => disk.space(path)),
    };
  }

  /** Addresses that `peers` does not have are on the host's network. Its listeners bind to `portOf()`. */
  network(host: Network, peers: PeerSwitch, portOf: () => number): Network {
    return {
      listen: async (address, accept) => {
        const isClient = !peers.has(address);
        const onConnection = (connection: Connection): void => {
          if (this.#isKilled) connection.close({ abort: true });
          else accept(this.#connection(connection, isClient));
        };
        const listener = isClient
          ? await host.listen({ ...address, port: portOf() }, onConnection)
          : peers.listen(address, onConnection);
        this.#listeners.add(listener);
        const close = (): Promise<void> => this.#listeners.delete(listener) ? listener.close() : Promise.resolve();
        return { address: listener.address, close };
      },
      connect: async (address, tls) => {
        if (this.#isKilled) return await never();
        const connection = await (peers.has(address) ? peers.connect(address) : host.connect(address, tls));
        if (!this.#isKilled) return this.#connection(connection, false);
        connection.close({ abort: true });
        return await never();
      },
      resolve: (name) => host.resolve(name),
      localAddresses: () => host.localAddresses(),
    };
  }

  httpServer(server: HttpServer): HttpServer {
    return {
      listen: async (address, handler, options) => {
        const listener = await server.listen(address, handler, options);
        this.#httpListeners.add(listener);
        return {
          ...listener,
          stop: async (deadlineMs) => {
            await listener.stop(deadlineMs);
            this.#httpListeners.delete(listener);
          },
        };
      },
    };
  }

  async #io<Result>(start: () => Promise<Result>): Promise<Result> {
    if (this.#isKilled) return await never();
    const operation = this.#activity.track(start());
    this.#diskOperations.add(operation);
    await operation.catch(() => {});
    this.#diskOperations.delete(operation);
    return await (this.#isKilled ? never() : operation);
  }

  #file(file: DiskFile): DiskFile {
    this.#files.add(file);
    return {
      readAt: (position, into) => this.#io(() => file.readAt(position, into)),
      writeAt: (position, slices) => this.#io(() => file.writeAt(position, slices)),
      sync: () => this.#io(() => file.sync()),
      truncate: (sizeBytes) => this.#io(() => file.truncate(sizeBytes)),
      sizeBytes: () => this.#io(() => file.sizeBytes()),
      close: () =>
        this.#io(() => {
          this.#files.delete(file);
          return file.close();
        }),
    };
  }

  #lock(lock: DiskLock): DiskLock {
    this.#locks.add(lock);
    return { release: () => this.#io(() => this.#locks.delete(lock) ? lock.release() : Promise.resolve()) };
  }

  #connection(connection: Connection, isClient: boolean): Connection {
    this.#connections.set(connection, isClient);
    const { peer, tls } = connection;
    return {
      peer,
      tls,
      read: () => connection.read(),
      recycle: (chunk) => connection.recycle(chunk),
      write: (slices) => connection.write(slices),
      close: (options) => {
        this.#connections.delete(connection);
        connection.close(options);
      },
    };
  }
}
