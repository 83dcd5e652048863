/** Modules of the runtime that are loaded at their first use. Each costs milliseconds that many brokers need not pay. */

export const nodeCrypto = () => process.getBuiltinModule("node:crypto");
export const nodeZlib = () => process.getBuiltinModule("node:zlib");
export const nodeTlsModule = () => process.getBuiltinModule("node:tls");
