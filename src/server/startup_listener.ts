/**
 * Serves the health checks of a cluster node until its HTTP API is open. A node can wait for its peers indefinitely, and
 * an orchestrator must be able to tell that from a dead process.
 */
import { PlatformError } from "../base/errors.ts";
import { randomUuid } from "../base/ids.ts";
import { LIMITS } from "../base/limits.ts";
import type { Settings } from "../base/settings.ts";
import { notReadyError, publicSummaryOf } from "../broker/readiness.ts";
import { commonHeaders } from "../http/exchange.ts";
import { problemResponse } from "../http/problem.ts";
import type { HttpListener } from "../platform/http_server.ts";
import type { Platform } from "../platform/platform.ts";
import { CertificateFiles } from "./certificate_files.ts";
import { HTTP_LIMITS } from "./listeners.ts";

export class StartupListener {
  /** What the node is waiting for, as a sentence for an operator. */
  reason = "The node is looking for its cluster";
  #listener: HttpListener | null = null;
  #certificate: CertificateFiles | null = null;

  /** Does nothing on a standalone broker, or if the port is chosen at random and no client could know it yet. */
  async listen(
    platform: Platform,
    settings: Settings,
    log: Parameters<typeof CertificateFiles.open>[2],
  ): Promise<void> {
    const { cluster, host, httpPort: port, httpIdleTimeoutMs: idleMsMax } = settings;
    if (cluster === undefined || port === 0) return;
    const certificate = this.#certificate = await CertificateFiles.open(platform, settings, log);
    const options = {
      ...HTTP_LIMITS,
      idleMsMax,
      unauthenticatedConnectionsMax: LIMITS.unauthenticatedConnectionsMax,
      ...certificate && { identity: certificate.current },
    };
    const handle = (request: Request): Response =>
      this.#respond(request, randomUuid((into) => platform.random.fill(into)), settings.secretFile === undefined);
    try {
      this.#listener = await platform.httpServer.listen({ host, port }, handle, options);
    } catch (thrown) {
      // Opening the HTTP API reports the error if it persists.
      if (!(thrown instanceof PlatformError)) throw thrown;
    }
  }

  /** Frees the port. Idempotent. */
  async close(): Promise<void> {
    const listener = this.#listener;
    this.#listener = null;
    this.#certificate?.stop();
    await listener?.stop(0);
  }

  #respond({ url }: Request, id: string, showsDetails: boolean): Response {
    // Clients must not keep a connection to a listener that is about to close.
    const headers = { connection: "close" };
    if (/^[^?]*\/livez(?:\?|$)/.test(url)) {
      return Response.json({ status: "ok" }, { headers: { ...commonHeaders({ id }), ...headers } });
    }
    // Tokens cannot be verified yet.
    const error = notReadyError([showsDetails ? this.reason : publicSummaryOf(this.reason)]);
    return problemResponse(error, { id, format: "json" }, headers);
  }
}
