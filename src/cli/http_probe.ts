/** A minimal HTTP client for the two requests that the CLI sends to a broker's HTTP port. */
import { type Address, formatAddress } from "../base/address.ts";
import { isPlatformError } from "../base/errors.ts";
import type { Connection } from "../platform/network.ts";
import type { Platform } from "../platform/platform.ts";
import type { ClientTls } from "../platform/tls.ts";

const RESPONSE_CHARS_MAX = 64 * 1024;
const PROBE_TIMEOUT_MS = 5_000;
/** Matches the port in the `kafka` field of the response to `GET /`. */
const KAFKA_PORT = /"kafka":"[^"]*:(\d{1,5})"/;
const STATUS_OK = /^HTTP\/1\.[01] 200 /;
/** Matches the JSON string in the `detail` field of a problem document. */
const DETAIL = /"detail":("(?:[^"\\]|\\.)*")/;

/** Returns why the broker is not ready, or null if it is ready. Throws a `PlatformError` if the connection fails. */
export async function probeReadiness(
  { network, clock }: Platform,
  address: Address,
  tls: ClientTls | undefined,
): Promise<string | null> {
  const connection = await network.connect(address, tls);
  const cancelTimeout = clock.after(PROBE_TIMEOUT_MS, () => connection.close({ abort: true }));
  try {
    const response = await get(connection, address, "/readyz", new RegExp(`${STATUS_OK.source}|${DETAIL.source}`));
    if (STATUS_OK.test(response)) return null;
    const detail = DETAIL.exec(response)?.[1];
    return detail === undefined
      ? `GET /readyz returned ${response.split("\r\n", 1)[0] || "nothing"}`
      : JSON.parse(detail);
  } finally {
    cancelTimeout();
  }
}

export interface HttpProbe {
  readonly status: number;
  /** The port that the broker advertises, or null if the response does not include it. */
  readonly kafkaPort: number | null;
}

/**
 * Checks whether `address` is an HTTP port, and returns null if it is not. A broker with a secret reports its Kafka
 * port only with a valid `token`. Throws a `PlatformError` if it cannot connect.
 */
export async function probeHttpPort(
  { network, clock }: Platform,
  address: Address,
  tls: ClientTls | undefined,
  token: string | undefined,
): Promise<HttpProbe | null> {
  const connection = await network.connect(address, tls);
  const cancelTimeout = clock.after(PROBE_TIMEOUT_MS, () => connection.close({ abort: true }));
  try {
    const response = await get(connection, address, "/", KAFKA_PORT, token);
    // Every TLS listener of a broker, including the Kafka port, responds to plaintext HTTP with status 400.
    if (!/^HTTP\/1\.[01] (?!400)/.test(response)) return null;
    const port = Number(KAFKA_PORT.exec(response)?.[1]);
    return { status: Number(response.split(" ", 2)[1]), kafkaPort: port <= 65_535 ? port : null };
  } catch (thrown) {
    if (isPlatformError(thrown, "connection_reset") || isPlatformError(thrown, "closed")) return null;
    throw thrown;
  } finally {
    cancelTimeout();
  }
}

/** Sends a request, reads the response until it matches `until` or ends, and closes the connection. */
async function get(
  connection: Connection,
  address: Address,
  path: string,
  until: RegExp,
  token?: string,
): Promise<string> {
  try {
    // Encoding leaves a valid token unchanged, and keeps line breaks in an invalid one out of the request.
    const bearer = token === undefined ? "" : `authorization: Bearer ${encodeURIComponent(token)}\r\n`;
    const request = `GET ${path} HTTP/1.1\r\nhost: ${formatAddress(address)}\r\n${bearer}connection: close\r\n\r\n`;
    await connection.write([new TextEncoder().encode(request)]);
    let response = "";
    while (!until.test(response) && response.length < RESPONSE_CHARS_MAX) {
      const chunk = await connection.read();
      if (chunk === null) break;
      response += new TextDecoder().decode(chunk);
    }
    return response;
  } finally {
    connection.close();
  }
}
