import type { SecurityApi } from "../security/types.ts";

type Changes = Omit<SecurityApi, "allowed" | "tokens" | "users" | "acls" | "allowance" | "quotas">;

/** Every change of rights, with words for the log once it is durable. They hold no token and nothing of a password. */
export function notedChanges(access: SecurityApi, note: (what: string) => void): Changes {
  return {
    async createToken(asked) {
      const made = await access.createToken(asked);
      note(`made token ${made.description.id}: ${JSON.stringify(asked)}`);
      return made;
    },
    async revokeToken(id) {
      await access.revokeToken(id);
      note(`revoked token ${id}`);
    },
    async setPasswords(user, passwords) {
      await access.setPasswords(user, passwords);
      note(`set the password of user ${user}`);
    },
    async removePasswords(user, mechanism) {
      await access.removePasswords(user, mechanism);
      note(mechanism === undefined ? `removed user ${user}` : `removed the ${mechanism} password of user ${user}`);
    },
    async createAcls(acls) {
      await access.createAcls(acls);
      note(`made ACLs: ${JSON.stringify(acls)}`);
    },
    async deleteAcls(filters) {
      const deleted = await access.deleteAcls(filters);
      if (deleted.some(({ length }) => length > 0)) note(`deleted ACLs: ${JSON.stringify(deleted.flat())}`);
      return deleted;
    },
    async alterQuotas(changes) {
      await access.alterQuotas(changes);
      note(`changed quotas: ${JSON.stringify(changes)}`);
    },
  };
}
