import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { Credentials } from "../client/native/security_admin.ts";
import type { Platform } from "../platform/platform.ts";
import { ADMIN, adminPasswords } from "../sasl/secret_file.ts";
import { readSecretFile } from "../server/read_secret_file.ts";
import type { ClientFlags } from "./client_flags.ts";
import { readSmallFile } from "./file_chunks.ts";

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
