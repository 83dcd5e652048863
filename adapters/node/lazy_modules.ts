/**
 * Runtime modules that are loaded on first use. Each adds milliseconds to startup, and many brokers never need them.
 */

export const nodeCrypto = () => process.getBuiltinModule("node:crypto");
export const nodeZlib = () => process.getBuiltinModule("node:zlib");
export const nodeTlsModule = () => process.getBuiltinModule("node:tls");
