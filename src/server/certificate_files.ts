import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { Settings } from "../base/settings.ts";
import type { Cancel } from "../platform/clock.ts";
import type { Disk } from "../platform/disk.ts";
import type { Platform } from "../platform/platform.ts";
import type { ServerIdentity, ServerTlsFiles } from "../platform/tls.ts";

type Log = (level: "info" | "warn" | "error", message: string) => void;

/** How long before expiry to warn. Renewal is normally due weeks earlier, so by this time it has failed. */
const EXPIRY_WARNING_MS = 7 * 24 * 3_600_000;

interface Paths {
  readonly certificate: string;
  readonly key: string;
  readonly clientAuthorities: string | null;
}

interface Watched {
  readonly log: Log;
  readonly paths: Paths;
  readonly checkMs: number;
}

/**
 * Provides the listeners' TLS certificate and reloads it when its files change. If the new files are invalid, the old
 * certificate stays in use. The certificate and key cannot be replaced atomically, so an error is logged only if two
 * consecutive checks find it.
 */
export class CertificateFiles {
  readonly #platform: Platform;
  readonly #log: Log;
  readonly #paths: Paths;
  readonly #checkMs: number;
  #identity: ServerIdentity;
  /** The file contents that `#identity` was created from. */
  #used: string;
  /** The error of the latest check, and how many consecutive checks found it. */
  #error: string | null = null;
  #errorCount = 0;
  #isExpiryLogged = false;
  #cancelCheck: Cancel = () => {};

  private constructor(platform: Platform, { log, paths, checkMs }: Watched, files: ServerTlsFiles) {
    this.#platform = platform;
    this.#log = log;
    this.#paths = paths;
    this.#checkMs = checkMs;
    this.#used = contentOf(files);
    this.#identity = platform.tls.serverIdentity(files);
    this.#warnIfExpiring();
    this.#scheduleCheck();
  }

  /** Returns null without `--tls-cert`. Throws `invalid_config` if the files are unusable. */
  static async open(platform: Platform, settings: Settings, log: Log): Promise<CertificateFiles | null> {
    const { tlsCert, tlsKey, tlsClientCa = null } = settings;
    if (tlsCert === undefined || tlsKey === undefined) return null;
    const paths = { certificate: tlsCert, key: tlsKey, clientAuthorities: tlsClientCa };
    const files = await read(platform, paths);
    try {
      return new CertificateFiles(platform, { log, paths, checkMs: settings.tlsFilesCheckMs }, files);
    } catch (thrown) {
      throw new SentinelError("invalid_config", `${describe(paths)}: ${(thrown as Error).message}`, { cause: thrown });
    }
  }

  /** Returns the current certificate. Pass it to `Network.listen` and `HttpServer.listen`. */
  readonly current = (): ServerIdentity => this.#identity;

  stop(): void {
    this.#cancelCheck();
  }

  #scheduleCheck(): void {
    this.#cancelCheck = this.#platform.clock.after(this.#checkMs, () => {
      void this.#check().then(() => this.#scheduleCheck());
    });
  }

  async #check(): Promise<void> {
    this.#warnIfExpiring();
    try {
      const files = await read(this.#platform, this.#paths);
      const content = contentOf(files);
      if (content !== this.#used) this.#use(this.#platform.tls.serverIdentity(files), content);
      this.#error = null;
    } catch (thrown) {
      const error = (thrown as Error).message;
      this.#errorCount = error === this.#error ? this.#errorCount + 1 : 1;
      this.#error = error;
      if (this.#errorCount !== 2) return;
      this.#log(
        "error",
        `Cannot reload the TLS certificate from ${describe(this.#paths)}; keeping the old one: ${error}`,
      );
    }
  }

  #use(identity: ServerIdentity, content: string): void {
    this.#identity = identity;
    this.#used = content;
    this.#isExpiryLogged = false;
    this.#log("info", `Reloaded the TLS certificate from ${describe(this.#paths)}`);
    this.#warnIfExpiring();
  }

  #warnIfExpiring(): void {
    const { expiresMs } = this.#identity;
    if (this.#isExpiryLogged || expiresMs - this.#platform.clock.nowMs() > EXPIRY_WARNING_MS) return;
    this.#isExpiryLogged = true;
    this.#log(
      "warn",
      `The TLS certificate ${this.#paths.certificate} expires at ${new Date(expiresMs).toISOString()}`,
    );
  }
}

async function read({ files }: Platform, paths: Paths): Promise<ServerTlsFiles> {
  return {
    certificate: await readText(files, paths.certificate),
    key: await readText(files, paths.key),
    clientAuthorities: paths.clientAuthorities === null ? null : await readText(files, paths.clientAuthorities),
  };
}

/** Reads a file by path each time, because renewal often just repoints a symbolic link. */
async function readText(files: Disk, path: string): Promise<string> {
  const file = await files.open(path, "read");
  try {
    const bytes = new Uint8Array(LIMITS.tlsFileBytesMax + 1);
    const count = await file.readAt(0, bytes);
    if (count === bytes.length) {
      throw new SentinelError("invalid_config", `${path} is larger than ${LIMITS.tlsFileBytesMax} bytes`);
    }
    return new TextDecoder().decode(bytes.subarray(0, count));
  } finally {
    await file.close();
  }
}

const contentOf = ({ certificate, key, clientAuthorities }: ServerTlsFiles): string =>
  JSON.stringify([certificate, key, clientAuthorities]);

const describe = ({ certificate, key, clientAuthorities }: Paths): string =>
  [certificate, key, ...clientAuthorities === null ? [] : [clientAuthorities]].join(", ");
