import { PlatformError, SentinelError } from "../base/errors.ts";
import type { Disk } from "../platform/disk.ts";
import type { SecretFileError } from "../sasl/secret_file.ts";

/** About ten times the size of a file with two secrets. */
const FILE_BYTES_MAX = 4_096;

/** Reads a secret file and parses it with `read`. Throws `invalid_config`, which never quotes the file's contents. */
export async function readSecretFile<Value extends object>(
  disk: Disk,
  path: string,
  read: (text: string) => Value | SecretFileError,
): Promise<Value> {
  const file = await disk.open(path, "read").catch((cause: unknown) => {
    if (!(cause instanceof PlatformError)) throw cause;
    throw new SentinelError("invalid_config", `The secret file ${path} cannot be opened: ${cause.code}`, { cause });
  });
  try {
    const bytes = new Uint8Array(FILE_BYTES_MAX);
    const length = await file.readAt(0, bytes);
    const value = read(new TextDecoder().decode(bytes.subarray(0, length)));
    if ("error" in value) throw new SentinelError("invalid_config", `The secret file ${path} ${value.error}`);
    return value as Value;
  } finally {
    await file.close();
  }
}
