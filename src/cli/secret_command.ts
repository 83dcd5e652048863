import { z } from "zod";
import { assert } from "../base/assert.ts";
import type { Platform } from "../platform/platform.ts";
import { adminPasswords, generateSecret, metadataKeys } from "../sasl/secret_file.ts";
import { readSecretFile } from "../server/read_secret_file.ts";
import { type Command, type CommandContext, EXIT_DONE, fail, readFlags, usageError } from "./command.ts";
import { flag, text, trueOrFalse } from "./flags.ts";

const secretFlags = () =>
  z.object({
    secretFile: flag(text().optional(), {
      valueName: "FILE",
      help: "Secret file to derive the password or public key from",
    }),
    publicKey: flag(trueOrFalse().default(false), {
      help: "Print PUBLIC_KEY for the metadata API (docs/metadata-api.md)",
    }),
  });

const HELP = `Generate a broker secret, or derive credentials from an existing one.

To rotate the secret without downtime, put a second secret in the file, one per line. The broker
uses the first one and accepts both.

Usage:
  sentinel secret [command] [flags]

Commands:
  password   Print the password of the user admin, for Kafka tools

Examples:
  (umask 077; sentinel secret > secret.txt)
  sentinel secret password --secret-file secret.txt
  sentinel secret --public-key --secret-file secret.txt`;

export const secretCommand: Command = { name: "secret", summary: "Generate a secret to enable authentication", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "secret", secretFlags(), args, HELP);
  if (typeof read === "number") return read;
  const [word, ...more] = read.positionals;
  const { secretFile, publicKey } = read.values;
  if (more.length > 0 || (word !== undefined && (word !== "password" || publicKey))) {
    return await usageError(context, `Error: unexpected argument ${more[0] ?? word}`);
  }
  const { platform, output } = context;
  if (word === undefined && !publicKey) {
    if (read.flags.has("secretFile")) {
      return await usageError(context, "Error: --secret-file requires the password command or --public-key");
    }
    await output.lineNow(generateSecret(platform.random));
    return EXIT_DONE;
  }
  if (secretFile === undefined) {
    return await usageError(context, `Error: secret ${word ?? "--public-key"} requires --secret-file`);
  }
  try {
    await output.lineNow(await (publicKey ? publicKeysOf : passwordOf)(platform, secretFile));
    return EXIT_DONE;
  } catch (thrown) {
    return await fail(context, "Failed to read the secret", thrown);
  }
}

async function passwordOf({ files }: Platform, secretFile: string): Promise<string> {
  return (await readSecretFile(files, secretFile, adminPasswords))[0]!;
}

/** Returns the public key for each line of the secret file, separated by commas. */
async function publicKeysOf({ files, outbound }: Platform, secretFile: string): Promise<string> {
  assert(outbound !== undefined, "A platform with a file system must support signing");
  const keys = await readSecretFile(files, secretFile, metadataKeys);
  return (await Promise.all(keys.map((key) => outbound.publicKeyOf(key)))).join();
}
