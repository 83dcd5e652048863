/**
 * Operations on users, tokens, ACLs and quotas. `SecurityApi` documents them.
 *
 * Changing users, tokens or ACLs requires Alter on the cluster, because a caller that can do so can grant itself any
 * permission. Every change waits for all nodes that are up: the client may use a new token on any node next, and a
 * revoked one must stop working on all of them.
 */
import type { Acl, AclFilter, Operation as AclOperation, Resource } from "../../base/acl_rule.ts";
import type { NodeId } from "../../base/ids.ts";
import type { QuotaChange } from "../../base/quota.ts";
import type { ScramMechanism } from "../../sasl/scram.ts";
import { type ClientQuota, UNLIMITED } from "../../security/quotas.ts";
import type { NewSigningKey, NewToken, SaltedPassword } from "../../security/types.ts";
import type { BrokerNode } from "../broker_node.ts";
import { internalOperation, onCluster, operation, property, syncOperation } from "./operation.ts";

export const SECURITY_OPERATIONS = {
  /** Returns the subset of `operations` that the caller may perform on a resource. */
  allowed: syncOperation({
    handle: (_node: BrokerNode, operations: readonly AclOperation[], _resource: Resource, _name: string) => operations,
    acl: "public",
    route: "local",
    intercept: (caller, [operations, resource, name]) =>
      operations.filter((each) => caller.allows(each, resource, name)),
  }),

  /**
   * Throws the error that a denied operation would. Handlers call it before they read a request's body, and before they send
   * records that they have held across an `await`.
   */
  authorize: syncOperation({
    handle: (_node: BrokerNode, _operation: AclOperation, _resource: Resource, _name: string): void => {},
    acl: (caller, [operation, resource, name]) => caller.authorize(operation, resource, name),
    route: "local",
  }),

  /** The caller's own quota on this node. */
  quota: property({
    handle: (): ClientQuota => UNLIMITED,
    acl: "public",
    route: "local",
    intercept: (caller) => caller.quota,
  }),

  createToken: operation({
    handle: async (node: BrokerNode, request: NewToken) => {
      // An older node could not load the token.
      if (request.rules.some(({ resource }) => resource === "transactional_id")) {
        await node.requireFeature("transactions", "create a token with a rule for transactional ids");
      }
      await requireStreamsFeature(node, request.rules);
      return await node.security.createToken(request);
    },
    acl: onCluster("alter"),
    route: "controller",
    rpcName: "createToken",
    awaitMetadata: "all_nodes",
    audit: ([request], { description }) => `created token ${description.id}: ${JSON.stringify(request)}`,
  }),

  tokens: syncOperation({
    handle: (node: BrokerNode) => node.security.tokens(),
    acl: onCluster("alter"),
    route: "local",
  }),

  revokeToken: operation({
    handle: (node: BrokerNode, id: string) => node.security.revokeToken(id),
    acl: onCluster("alter"),
    route: "controller",
    rpcName: "revokeToken",
    awaitMetadata: "all_nodes",
    audit: ([id]) => `revoked token ${id}`,
  }),

  createSigningKey: operation({
    handle: async (node: BrokerNode, request: NewSigningKey) => {
      await node.requireFeature("signingKeys", "create a signing key");
      await requireStreamsFeature(node, request.rules);
      return await node.router.run(SECURITY_RPCS.createSigningKey, [request]);
    },
    acl: onCluster("alter"),
    route: "local",
    audit: ([request], { description }) => `created signing key ${description.id}: ${JSON.stringify(request)}`,
  }),

  signingKeys: syncOperation({
    handle: (node: BrokerNode) => node.security.signingKeys(),
    acl: onCluster("alter"),
    route: "local",
  }),

  revokeSigningKey: operation({
    handle: async (node: BrokerNode, id: string): Promise<readonly NodeId[]> => {
      await node.requireFeature("signingKeys", "revoke a signing key");
      await node.router.run(SECURITY_RPCS.removeSigningKey, [id]);
      return await node.forwarder.waitForOthersToCatchUp();
    },
    acl: onCluster("alter"),
    route: "local",
    audit: ([id]) => `revoked signing key ${id}`,
  }),

  setPasswords: operation({
    handle: (node: BrokerNode, user: string, passwords: readonly SaltedPassword[]) =>
      node.security.setPasswords(user, passwords),
    acl: onCluster("alter"),
    route: "controller",
    rpcName: "setPasswords",
    idempotent: true,
    awaitMetadata: "all_nodes",
    audit: ([user]) => `set the password of user ${user}`,
  }),

  users: syncOperation({
    handle: (node: BrokerNode) => node.security.users(),
    acl: onCluster("describe"),
    route: "local",
  }),

  removePasswords: operation({
    handle: (node: BrokerNode, user: string, mechanism?: ScramMechanism) =>
      node.security.removePasswords(user, mechanism),
    acl: onCluster("alter"),
    route: "controller",
    rpcName: "removePasswords",
    awaitMetadata: "all_nodes",
    audit: ([user, mechanism]) =>
      mechanism === undefined ? `removed user ${user}` : `removed the ${mechanism} password of user ${user}`,
  }),

  acls: syncOperation({
    handle: (node: BrokerNode, filter: AclFilter) => node.security.acls(filter),
    acl: onCluster("describe"),
    route: "local",
  }),

  createAcls: operation({
    handle: async (node: BrokerNode, acls: readonly Acl[]) => {
      await requireStreamsFeature(node, acls);
      return await node.security.createAcls(acls);
    },
    acl: onCluster("alter"),
    route: "controller",
    rpcName: "createAcls",
    idempotent: true,
    awaitMetadata: "all_nodes",
    audit: ([acls]) => `created ACLs: ${JSON.stringify(acls)}`,
  }),

  deleteAcls: operation({
    handle: (node: BrokerNode, filters: readonly AclFilter[]) => node.security.deleteAcls(filters),
    acl: onCluster("alter"),
    route: "controller",
    rpcName: "deleteAcls",
    awaitMetadata: "all_nodes",
    audit: (_, deleted) =>
      deleted.some(({ length }) => length > 0) ? `deleted ACLs: ${JSON.stringify(deleted.flat())}` : null,
  }),

  quotas: syncOperation({
    handle: (node: BrokerNode) => node.security.quotas(),
    acl: onCluster("describe_configs"),
    route: "local",
  }),

  alterQuotas: operation({
    handle: (node: BrokerNode, changes: readonly QuotaChange[]) => node.security.alterQuotas(changes),
    acl: onCluster("alter_configs"),
    route: "controller",
    rpcName: "alterQuotas",
    idempotent: true,
    awaitMetadata: "all_nodes",
    audit: ([changes]) => `changed quotas: ${JSON.stringify(changes)}`,
  }),
};

export const SECURITY_RPCS = {
  createSigningKey: internalOperation({
    handle: (node: BrokerNode, request: NewSigningKey) => node.security.createSigningKey(request),
    route: "controller",
    rpcName: "createSigningKey",
    awaitMetadata: "all_nodes",
  }),

  removeSigningKey: internalOperation({
    handle: (node: BrokerNode, id: string) => node.security.removeSigningKey(id),
    route: "controller",
    rpcName: "removeSigningKey",
    awaitMetadata: "this_node",
  }),
};

/** An older node could not load a rule for streams. */
async function requireStreamsFeature(node: BrokerNode, rules: readonly Pick<Acl, "resource">[]): Promise<void> {
  if (rules.some(({ resource }) => resource === "stream")) {
    await node.requireFeature("streams", "add a rule for streams");
  }
}
