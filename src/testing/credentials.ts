/** Creates the secret, users and tokens of a test broker. Loaded only if the options enable authentication. */
import { type AclRule, ANY_NAME, principalOf, validateRules } from "../base/acl_rule.ts";
import { SentinelError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import type { BrokerApi } from "../broker/broker_api.ts";
import { onEverything, rulesOf } from "../cli/acl_flags.ts";
import type { Disk } from "../platform/disk.ts";
import type { Platform } from "../platform/platform.ts";
import { saltPassword, SCRAM_MECHANISMS } from "../sasl/scram.ts";
import { generateSecret } from "../sasl/secret_file.ts";
import type { TestBrokerOptions, TestPermissions, TestTokenOptions } from "./test_broker_interface.ts";
import { rejectUnknownOptions, validateInteger } from "./validate_options.ts";

const PERMISSIONS = ["read", "write", "groups", "transactionalIds", "streams", "rules"] as const;
const SALT_BYTES = 16;

export async function writeSecretFile(disk: Disk, path: string, { random }: Platform): Promise<void> {
  const file = await disk.open(path, "create");
  await file.writeAt(0, [new TextEncoder().encode(generateSecret(random))]);
  await file.close();
}

export async function createUsers(
  { security }: BrokerApi,
  users: NonNullable<TestBrokerOptions["users"]>,
  { random, pbkdf2 }: Platform,
): Promise<void> {
  const iterations = LIMITS.scramIterationsMin;
  // The first ACL restricts every user, so the unrestricted ones need ACLs only if another user is restricted.
  const needsAcls = Object.values(users).some(isRestricted);
  for (const [name, user] of Object.entries(users)) {
    rejectUnknownOptions(`the user ${name}`, user, ["password", ...PERMISSIONS]);
    if (typeof user.password !== "string") {
      throw new SentinelError("invalid_parameter", `The user ${name} needs a password`);
    }
    const passwords = await Promise.all(SCRAM_MECHANISMS.map(async (mechanism) => {
      const salt = new Uint8Array(SALT_BYTES);
      random.fill(salt);
      const saltedPassword = await saltPassword(pbkdf2, mechanism, user.password, salt, iterations);
      return { mechanism, iterations, salt, saltedPassword };
    }));
    await security.setPasswords(name, passwords);
    const acls = aclRulesOf(user).map((rule) => ({ ...rule, principal: principalOf(name), host: ANY_NAME }));
    if (needsAcls && acls.length > 0) await security.createAcls(acls);
  }
  // Without any ACL, a user who was given no permissions would have all of them.
  if (needsAcls) await security.createAcls([{ ...onEverything("all")[0]!, principal: "User:admin", host: ANY_NAME }]);
}

export async function createToken(
  { security }: BrokerApi,
  name: string,
  options: TestTokenOptions,
  nowMs: number,
): Promise<string> {
  rejectUnknownOptions(`the token ${name}`, options, ["ttlMs", ...PERMISSIONS]);
  const { ttlMs } = options;
  if (ttlMs !== undefined) validateInteger("ttlMs", ttlMs, 1);
  const expiresMs = ttlMs === undefined ? null : nowMs + ttlMs;
  return (await security.createToken({ name, rules: aclRulesOf(options), expiresMs })).token;
}

function isRestricted(permissions: TestPermissions): boolean {
  return PERMISSIONS.some((key) => permissions[key] !== undefined);
}

function aclRulesOf(permissions: TestPermissions): AclRule[] {
  if (!isRestricted(permissions)) return onEverything("all");
  const { read = [], write = [], groups: group = [], transactionalIds = [], rules: rule = [] } = permissions;
  const stream = permissions.streams ?? [];
  const rules = rulesOf({ read, write, group, transactionalId: transactionalIds, stream, rule, metrics: false });
  validateRules(rules);
  return rules;
}
