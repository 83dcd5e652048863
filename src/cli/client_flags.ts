import type { z } from "zod";
import { type Address, formatAddress } from "../base/address.ts";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { Credentials } from "../client/native/security_admin.ts";
import type { Platform } from "../platform/platform.ts";
import type { ClientTls } from "../platform/tls.ts";
import { ADMIN, adminPasswords } from "../sasl/secret_file.ts";
import { readSecretFile } from "../server/read_secret_file.ts";
import { readSmallFile } from "./file_chunks.ts";
import { type BrokerTarget, parseBroker } from "./broker_address.ts";
import { choice, flag, integer, text, trueOrFalse } from "./flags.ts";

const broker = text().superRefine((value, context) => {
  const parsed = parseBroker(value);
  if ("error" in parsed) context.addIssue({ code: "custom", message: parsed.error });
});

/**
 * The connection flags, shared by all commands that connect to a broker. Credentials are read from files because other
 * users of the host can see the arguments of a process.
 */
export const clientFlags = {
  broker: flag(broker.default("localhost:9092"), {
    valueName: "ADDRESS",
    help: "Broker to connect to: HOST:PORT, kafka://HOST:PORT, tls://HOST:PORT, or the URL of its dashboard",
  }),
  secretFile: flag(text().optional(), {
    valueName: "FILE",
    help: "Authenticate as User:admin with the broker's secret file",
  }),
  user: flag(text().optional(), { valueName: "NAME", help: "Authenticate as this user; requires --password-file" }),
  passwordFile: flag(text().optional(), { valueName: "FILE", help: "File that contains the password of --user" }),
  tokenFile: flag(text().optional(), { valueName: "FILE", help: "Authenticate with the token in this file" }),
  tls: flag(trueOrFalse().default(false), { help: "Connect with TLS and trust the system's CA certificates" }),
  tlsCa: flag(text().min(1).optional(), {
    valueName: "FILE",
    help: "Connect with TLS and trust the CA certificates in this PEM file",
  }),
  // These two have their own variable names because a broker's container sets SENTINEL_TLS_CERT for the server.
  tlsCert: flag(text().min(1).optional(), {
    valueName: "FILE",
    help: "Client certificate for mutual TLS (PEM)",
    environment: "SENTINEL_TLS_CLIENT_CERT",
  }),
  tlsKey: flag(text().min(1).optional(), {
    valueName: "FILE",
    help: "Private key of the client certificate (PEM)",
    environment: "SENTINEL_TLS_CLIENT_KEY",
  }),
};

/** The schema keys of the connection flags. */
export const CONNECTION = Object.keys(clientFlags) as readonly (keyof typeof clientFlags)[];

/** The parsed connection flags. */
export type ClientFlags = Readonly<z.output<z.ZodObject<typeof clientFlags>>>;

/** Has an empty default so that the command can also take the topic as an argument. */
export const topicFlag = flag(text().default(""), { valueName: "TOPIC", help: "Alternative to the TOPIC argument" });

export const TOPIC_REQUIRED = "Error: a topic is required, as the first argument or with --topic";

export const acksFlag = flag(choice(["all", "leader", "none"]).default("all"), {
  valueName: "LEVEL",
  help: "Acknowledgment to wait for: all, leader or none",
});

/** Parses `--broker`. Throws `invalid_request` if it is malformed. */
export function brokerTarget({ broker }: ClientFlags): BrokerTarget {
  const parsed = parseBroker(broker);
  if ("error" in parsed) throw new SentinelError("invalid_request", `--broker: ${parsed.error}`);
  return parsed;
}

/** Returns flags that connect to another node of the cluster, and keeps TLS if the URL scheme enabled it. */
export function withBroker<Flags extends ClientFlags>(flags: Flags, address: Address): Flags {
  return { ...flags, broker: formatAddress(address), tls: flags.tls || brokerTarget(flags).tls };
}

/** A partition number, or -1 for no specific partition. */
export const partitionNumber = integer(-1, LIMITS.topicPartitionsMax - 1);

/** Splits `key=value`. Returns null if there is no `=` or the key is empty. */
export function splitPair(pair: string): readonly [string, string] | null {
  const at = pair.indexOf("=");
  return at < 1 ? null : [pair.slice(0, at), pair.slice(at + 1)];
}

/** Reads the files that the `--tls*` flags name. Returns no `tls` if none of those flags is set. */
export async function readClientTls(
  { files }: Platform,
  { tls, tlsCa, tlsCert, tlsKey }: Pick<ClientFlags, "tls" | "tlsCa" | "tlsCert" | "tlsKey">,
): Promise<{ readonly tls?: ClientTls }> {
  if (!tls && tlsCa === undefined && tlsCert === undefined && tlsKey === undefined) return {};
  const read = (path: string): Promise<string> => readSmallFile(files, path, LIMITS.tlsFileBytesMax);
  const authorities = tlsCa === undefined ? null : await read(tlsCa);
  if (tlsCert === undefined && tlsKey === undefined) return { tls: { authorities, identity: null } };
  if (tlsCert === undefined || tlsKey === undefined) {
    throw new SentinelError("invalid_request", "--tls-cert and --tls-key must be used together");
  }
  return { tls: { authorities, identity: { certificate: await read(tlsCert), key: await read(tlsKey) } } };
}

/** Reads the credentials, or returns undefined if none are given. Precedence: token, user, secret file. */
export async function readCredentials(
  platform: Platform,
  { secretFile, user, passwordFile, tokenFile }: ClientFlags,
): Promise<Credentials | undefined> {
  const { files } = platform;
  if (tokenFile !== undefined) return { token: await readLine(files, tokenFile, LIMITS.jwtBytesMax + 2) };
  if (user !== undefined) {
    if (passwordFile === undefined) throw new SentinelError("invalid_request", "--user requires --password-file");
    return { user, password: await readLine(files, passwordFile), platform };
  }
  if (secretFile === undefined) return undefined;
  const [password] = await readSecretFile(files, secretFile, adminPasswords);
  return { user: ADMIN, password: password!, platform };
}

/** Reads a password or token file and strips the trailing newline that editors and `echo` add. */
export async function readLine(
  files: Platform["files"],
  path: string,
  bytesMax = 4 * LIMITS.passwordCharsMax,
): Promise<string> {
  const line = (await readSmallFile(files, path, bytesMax)).replace(/\r?\n$/, "");
  if (line === "" || line.length > LIMITS.passwordCharsMax) {
    throw new SentinelError("invalid_request", `${path} must contain 1 to ${LIMITS.passwordCharsMax} characters`);
  }
  return line;
}
