/** A stub `SecurityApi` for tests that do not use authentication. */
import { SentinelError } from "../../src/base/errors.ts";
import { UNLIMITED } from "../../src/security/quotas.ts";
import type { SecurityApi } from "../../src/security/types.ts";

const disabled = (): Promise<never> =>
  Promise.reject(new SentinelError("security_disabled", "Authentication is disabled"));

export const NO_SECURITY: SecurityApi = {
  allowed: (operations) => operations,
  authorize: () => {},
  createSigningKey: disabled,
  signingKeys: () => [],
  revokeSigningKey: disabled,
  acls: () => ({ acls: [], aclsEnforced: false }),
  createAcls: disabled,
  deleteAcls: disabled,
  createToken: disabled,
  quota: UNLIMITED,
  quotas: () => [],
  alterQuotas: () => Promise.resolve(),
  tokens: () => [],
  revokeToken: () => Promise.reject(new SentinelError("unknown_token", "The token does not exist")),
  setPasswords: disabled,
  users: () => [],
  removePasswords: () => Promise.reject(new SentinelError("unknown_user", "The user does not exist")),
};
