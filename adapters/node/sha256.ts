import type { Sha256 } from "../../src/platform/sha256.ts";
import { nodeCrypto } from "./lazy_modules.ts";

let createHash: ReturnType<typeof nodeCrypto>["createHash"] | undefined;

export const nodeSha256: Sha256 = (data) =>
  (createHash ??= nodeCrypto().createHash)("sha256").update(data).digest("hex");
