import type { z } from "zod";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { Credentials } from "../client/native/security_admin.ts";
import type { Platform } from "../platform/platform.ts";
import type { ClientTls } from "../platform/tls.ts";
import { ADMIN, adminPasswords } from "../sasl/secret_file.ts";
import { readSecretFile } from "../server/read_secret_file.ts";
import { readSmallFile } from "./file_chunks.ts";
import { flag, integer, text, trueOrFalse } from "./flags.ts";

/** Flags of every command that speaks with a broker. Credentials are in files: other users see a program's arguments. */
export const clientFlags = {
  broker: flag(text().default("localhost:9092"), { valueName: "HOST:PORT", help: "the broker's address" }),
  secretFile: flag(text().optional(), {
    valueName: "FILE",
    help: "the broker's secret, for its operator: sign in as User:admin",
  }),
  user: flag(text().optional(), { valueName: "NAME", help: "sign in as this user, with -password-file" }),
  passwordFile: flag(text().optional(), { valueName: "FILE", help: "the file with the user's password" }),
  tokenFile: flag(text().optional(), { valueName: "FILE", help: "the file with a token to sign in with" }),
  tls: flag(trueOrFalse().default(false), { help: "encrypt the connection, and trust the system's authorities" }),
  tlsCa: flag(text().min(1).optional(), {
    valueName: "FILE",
    help: "encrypt the connection, and trust these authorities (PEM)",
  }),
  // Names of their own in the environment: a broker's container has SENTINEL_TLS_CERT for the broker's.
  tlsCert: flag(text().min(1).optional(), {
    valueName: "FILE",
    help: "a certificate to bring (PEM), for a broker that asks for one",
    environment: "SENTINEL_TLS_CLIENT_CERT",
  }),
  tlsKey: flag(text().min(1).optional(), {
    valueName: "FILE",
    help: "the certificate's private key (PEM)",
    environment: "SENTINEL_TLS_CLIENT_KEY",
  }),
};

/** What these flags say, as every command hands it on. */
export type ClientFlags = Readonly<z.output<z.ZodObject<typeof clientFlags>>>;

/** `-topic`, which is required; that is said in the seeds' own words and not in zod's. */
export const topicFlag = flag(text().default(""), { valueName: "TOPIC", help: "the topic (required)" });

export const TOPIC_REQUIRED = "Error: -topic is required";

/** Partitions of one topic, as flags name them. */
export const partitionNumber = integer(-1, LIMITS.topicPartitionsMax - 1);

/** `k=v` into its two parts, or null without an `=`. */
export function splitPair(pair: string): readonly [string, string] | null {
  const at = pair.indexOf("=");
  return at < 1 ? null : [pair.slice(0, at), pair.slice(at + 1)];
}

/** What `-tls…` ask for, with the files read; without any of them the connection is not encrypted. */
export async function readClientTls(
  { files }: Platform,
  { tls, tlsCa, tlsCert, tlsKey }: Pick<ClientFlags, "tls" | "tlsCa" | "tlsCert" | "tlsKey">,
): Promise<{ readonly tls?: ClientTls }> {
  if (!tls && tlsCa === undefined && tlsCert === undefined && tlsKey === undefined) return {};
  const read = (path: string): Promise<string> => readSmallFile(files, path, LIMITS.tlsFileBytesMax);
  const authorities = tlsCa === undefined ? null : await read(tlsCa);
  if (tlsCert === undefined && tlsKey === undefined) return { tls: { authorities, identity: null } };
  if (tlsCert === undefined || tlsKey === undefined) {
    throw new SentinelError("invalid_request", "-tls-cert and -tls-key go together: a certificate and its key");
  }
  return { tls: { authorities, identity: { certificate: await read(tlsCert), key: await read(tlsKey) } } };
}

/** The command's credentials; undefined when it has none. A user or a token takes precedence over the secret. */
export async function readCredentials(
  platform: Platform,
  { secretFile, user, passwordFile, tokenFile }: ClientFlags,
): Promise<Credentials | undefined> {
  const { files } = platform;
  if (tokenFile !== undefined) return { token: await readLine(files, tokenFile) };
  if (user !== undefined) {
    if (passwordFile === undefined) throw new SentinelError("invalid_request", "-user needs -password-file");
    return { user, password: await readLine(files, passwordFile), platform };
  }
  if (secretFile === undefined) return undefined;
  const [password] = await readSecretFile(files, secretFile, adminPasswords);
  return { user: ADMIN, password: password!, platform };
}

/** The text of a small file without the end of its line, which editors and `echo` put there. */
export async function readLine(files: Platform["files"], path: string): Promise<string> {
  const line = (await readSmallFile(files, path, 4 * LIMITS.passwordCharsMax)).replace(/\r?\n$/, "");
  if (line === "" || line.length > LIMITS.passwordCharsMax) {
    throw new SentinelError("invalid_request", `${path} has to hold 1 to ${LIMITS.passwordCharsMax} characters`);
  }
  return line;
}
