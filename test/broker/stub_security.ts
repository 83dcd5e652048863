/** A broker's users and tokens where a test has none of its own. */
import { SentinelError } from "../../src/base/errors.ts";
import { UNLIMITED } from "../../src/security/quotas.ts";
import type { SecurityApi } from "../../src/security/types.ts";

const disabled = (): Promise<never> => Promise.reject(new SentinelError("security_disabled", "nobody is asked"));

export const NO_ACCESS: SecurityApi = {
  allowed: (operations) => operations,
  acls: () => ({ acls: [], aclsEnforced: false }),
  createAcls: disabled,
  deleteAcls: disabled,
  createToken: disabled,
  allowance: UNLIMITED,
  quotas: () => [],
  alterQuotas: () => Promise.resolve(),
  tokens: () => [],
  revokeToken: () => Promise.reject(new SentinelError("unknown_token", "there is none")),
  setPasswords: disabled,
  users: () => [],
  removePasswords: () => Promise.reject(new SentinelError("unknown_user", "there is none")),
};
