/** Handlers for authentication and for administering users, ACLs, quotas and tokens. */
import { validateRules } from "../../base/acl_rule.ts";
import { SentinelError } from "../../base/errors.ts";
import type { SigningKeyDescription, TokenDescription } from "../../security/types.ts";
import type { HandlerContext } from "./handler_context.ts";
import {
  alterQuotasRequest,
  type AuthenticateReply,
  authenticateRequest,
  createAclsRequest,
  type CreateSigningKeyReply,
  createSigningKeyRequest,
  type CreateTokenReply,
  createTokenRequest,
  type DeleteAclsReply,
  deleteAclsRequest,
  type ListAclsReply,
  listAclsRequest,
  type ListQuotasReply,
  listQuotasRequest,
  type ListSigningKeysReply,
  listSigningKeysRequest,
  type ListTokensReply,
  listTokensRequest,
  type ListUsersReply,
  listUsersRequest,
  removeUserRequest,
  revokeSigningKeyRequest,
  revokeTokenRequest,
  setPasswordsRequest,
} from "./wire/security_messages.ts";
import { type Payload, readPayload } from "./wire/payload.ts";

/** Handles one step of a SASL exchange. */
export async function handleAuthenticate(context: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const { mechanism, message } = readPayload(payload, authenticateRequest);
  const { saslSession } = context;
  if (saslSession == null) {
    throw new SentinelError("security_disabled", "Authentication is not enabled on this broker");
  }
  if (!saslSession.canStart) throw new SentinelError("invalid_request", "This connection is already authenticated");
  if (mechanism !== undefined && !saslSession.begin(mechanism)) {
    const supported = saslSession.mechanisms.join(", ");
    throw new SentinelError("invalid_request", `Unsupported SASL mechanism. This connection supports: ${supported}`);
  }
  return { message: await saslSession.evaluate(message) } satisfies AuthenticateReply;
}

export async function handleCreateToken({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const request = readPayload(payload, createTokenRequest);
  validateRules(request.rules);
  const { token, description } = await broker.security.createToken(request);
  return { token, description: encodeToken(description) } satisfies CreateTokenReply;
}

export function handleListTokens({ broker }: HandlerContext, payload: Uint8Array): Payload {
  readPayload(payload, listTokensRequest);
  return { tokens: broker.security.tokens().map(encodeToken) } satisfies ListTokensReply;
}

export async function handleRevokeToken({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  await broker.security.revokeToken(readPayload(payload, revokeTokenRequest).id);
  return {};
}

export async function handleCreateSigningKey({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const { key, description } = await broker.security.createSigningKey(readPayload(payload, createSigningKeyRequest));
  return { key, description: encodeSigningKey(description) } satisfies CreateSigningKeyReply;
}

export function handleListSigningKeys({ broker }: HandlerContext, payload: Uint8Array): Payload {
  readPayload(payload, listSigningKeysRequest);
  return { keys: broker.security.signingKeys().map(encodeSigningKey) } satisfies ListSigningKeysReply;
}

export async function handleRevokeSigningKey({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const { id } = readPayload(payload, revokeSigningKeyRequest);
  return { unreachableNodes: [...await broker.security.revokeSigningKey(id)] };
}

export async function handleSetPasswords({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const { user, passwords } = readPayload(payload, setPasswordsRequest);
  await broker.security.setPasswords(user, passwords);
  return {};
}

export function handleListUsers({ broker }: HandlerContext, payload: Uint8Array): Payload {
  readPayload(payload, listUsersRequest);
  const users = broker.security.users().map(({ name, credentials }) => ({
    name,
    credentials: credentials.map(({ mechanism, iterations }) => ({ mechanism, iterations })),
  }));
  return { users } satisfies ListUsersReply;
}

export async function handleRemoveUser({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  await broker.security.removePasswords(readPayload(payload, removeUserRequest).user);
  return {};
}

export async function handleCreateAcls({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const { acls } = readPayload(payload, createAclsRequest);
  validateRules(acls);
  await broker.security.createAcls(acls);
  return {};
}

export function handleListAcls({ broker }: HandlerContext, payload: Uint8Array): Payload {
  const { acls, aclsEnforced } = broker.security.acls(readPayload(payload, listAclsRequest).filter);
  return { acls: acls.map((acl) => ({ ...acl })), aclsEnforced } satisfies ListAclsReply;
}

export async function handleDeleteAcls({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  const removed = await broker.security.deleteAcls(readPayload(payload, deleteAclsRequest).filters);
  return { acls: [...new Set(removed.flat())].map((acl) => ({ ...acl })) } satisfies DeleteAclsReply;
}

export async function handleAlterQuotas({ broker }: HandlerContext, payload: Uint8Array): Promise<Payload> {
  await broker.security.alterQuotas(readPayload(payload, alterQuotasRequest).changes);
  return {};
}

export function handleListQuotas({ broker }: HandlerContext, payload: Uint8Array): Payload {
  readPayload(payload, listQuotasRequest);
  return { quotas: broker.security.quotas().map((quota) => ({ ...quota })) } satisfies ListQuotasReply;
}

function encodeToken({ id, name, rules, createdMs, expiresMs }: TokenDescription) {
  return { id, name, rules: rules.map((rule) => ({ ...rule })), createdMs, expiresMs };
}

function encodeSigningKey({ id, name, rules, maxTtlSeconds, createdMs }: SigningKeyDescription) {
  return { id, name, rules: rules.map((rule) => ({ ...rule })), maxTtlSeconds, createdMs };
}
