/** Parses the value of `--broker`. */
import { type Address, formatAddress, parseAddress } from "../base/address.ts";

const DEFAULT_PORT = 9092;

export interface BrokerTarget {
  readonly address: Address;
  /** True if the URL scheme enables TLS. */
  readonly tls: boolean;
  /** True for an `http` or `https` URL: `address` is then the HTTP API, and the Kafka port must be looked up there. */
  readonly isHttp: boolean;
}

/** The accepted URL schemes, including Kafka's security protocol names, and whether each one enables TLS. */
const SCHEMES: ReadonlyMap<string, boolean> = new Map([
  ["kafka", false],
  ["tcp", false],
  ["plaintext", false],
  ["sasl_plaintext", false],
  ["http", false],
  ["tls", true],
  ["ssl", true],
  ["sasl_ssl", true],
  ["https", true],
]);

/** Accepts `HOST`, `HOST:PORT` or a URL. An error explains the mistake and, where possible, gives the correct value. */
export function parseBroker(value: string): BrokerTarget | { readonly error: string } {
  // Checked first, so that no other message can echo a password.
  if (value.includes("@")) {
    return { error: "the address must not contain credentials. Use --user and --password-file, or --token-file" };
  }
  if (value.includes(",")) {
    return { error: `expected one address, not a list. Any node works, for example --broker ${value.split(",")[0]}` };
  }
  const [, scheme = "kafka", authority = "", path = ""] = /^(?:([\w+.-]+):\/\/)?([^/?#]*)([^]*)$/.exec(value)!;
  const tls = SCHEMES.get(scheme.toLowerCase());
  if (tls === undefined) {
    return {
      error: `unsupported scheme ${scheme}://. Use --broker ${authority}, or --broker tls://${authority} for TLS`,
    };
  }
  const barePort = /^:?(\d{1,5})$/.exec(authority)?.[1];
  if (barePort !== undefined) {
    return { error: `the host is missing. Use --broker ${value.replace(authority, `localhost:${barePort}`)}` };
  }
  const address = parseAddress(authority);
  if (address === null) return { error: addressError(value, authority) };
  if (/^https?$/i.test(scheme)) {
    // The path is ignored because a URL copied from the dashboard can point to any of its pages.
    const port = /:\d+$/.test(authority) ? address.port : tls ? 443 : 80;
    return { address: { host: address.host, port }, tls, isHttp: true };
  }
  if (path !== "" && path !== "/") {
    return { error: `the address must not have a path. Use --broker ${value.slice(0, -path.length)}` };
  }
  return { address, tls, isHttp: false };
}

function addressError(value: string, authority: string): string {
  if (!/^[0-9a-f]*:[0-9a-f]*:[0-9a-f:.]+$/i.test(authority)) {
    return `${JSON.stringify(value)} is not HOST:PORT with a port up to 65535, such as localhost:${DEFAULT_PORT}`;
  }
  // Without brackets the port is ambiguous. Assume that a last group of four or five decimal digits is one.
  const [, host = authority, port = DEFAULT_PORT] = /^(.*[^:]):(\d{4,5})$/.exec(authority) ?? [];
  const bracketed = formatAddress({ host, port: Number(port) });
  return `an IPv6 address must be in brackets. Use --broker ${value.replace(authority, bracketed)}`;
}
