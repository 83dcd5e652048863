import { z } from "zod";
import { assert } from "../base/assert.ts";
import type { Platform } from "../platform/platform.ts";
import { adminPasswords, makeSecret, metadataKeys } from "../sasl/secret_file.ts";
import { readSecretFile } from "../server/read_secret_file.ts";
import { type Command, type CommandContext, EXIT_DONE, fail, readFlags, refuse } from "./command.ts";
import { flag, text, trueOrFalse } from "./flags.ts";

const secretFlags = () =>
  z.object({
    secretFile: flag(text().optional(), {
      valueName: "FILE",
      help: "password, -public-key: the secret that it belongs to",
    }),
    publicKey: flag(trueOrFalse().default(false), { help: "print what the metadata API checks signatures with" }),
  });

const NOTES = `
  sentinel secret > FILE              a new secret; umask 077 before it keeps the file from others
  sentinel secret password            the password of the user admin, for Kafka's own tools
  sentinel secret -public-key         PUBLIC_KEY for the metadata API (docs/metadata-api.md)

Add a second line to the file to change the secret without a stop: the first line is used, both are taken.`;

export const secretCommand: Command = { name: "secret", summary: "Make the secret that protects a broker", run };

async function run(context: CommandContext, args: readonly string[]): Promise<number> {
  const read = await readFlags(context, "secret", secretFlags(), args, NOTES);
  if (typeof read === "number") return read;
  const [word, ...more] = read.positionals;
  const { secretFile, publicKey } = read.values;
  if (more.length > 0 || (word !== undefined && (word !== "password" || publicKey))) {
    return await refuse(context, `Error: unexpected argument ${more[0] ?? word}`);
  }
  const { platform, output } = context;
  if (word === undefined && !publicKey) {
    await output.lineNow(makeSecret(platform.random));
    return EXIT_DONE;
  }
  if (secretFile === undefined) {
    return await refuse(context, `Error: secret ${word ?? "-public-key"} needs -secret-file`);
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

/** One for each line of the file, with commas between them. */
async function publicKeysOf({ files, outbound }: Platform, secretFile: string): Promise<string> {
  assert(outbound !== undefined, "a platform with files can sign");
  const keys = await readSecretFile(files, secretFile, metadataKeys);
  return (await Promise.all(keys.map((key) => outbound.publicKeyOf(key)))).join();
}
