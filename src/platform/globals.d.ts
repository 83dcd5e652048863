/**
 * The only non-ECMAScript globals that the core may use: web APIs that every runtime provides. The core is compiled
 * with this file instead of a runtime's types, so using any other global is a type error.
 */
declare class TextEncoder {
  encode(text: string): Uint8Array<ArrayBuffer>;
  encodeInto(text: string, into: Uint8Array): { read: number; written: number };
}
declare class TextDecoder {
  constructor(label?: string, options?: { fatal?: boolean; ignoreBOM?: boolean });
  decode(bytes?: Uint8Array): string;
}
/** The subset that `bytes/crc32c_folding.ts` uses. There is a fallback for runtimes without WebAssembly. */
declare namespace WebAssembly {
  class Module {
    constructor(bytes: Uint8Array<ArrayBuffer>);
  }
  class Instance {
    constructor(module: Module);
    readonly exports: object;
  }
}
/** Used only by `platform/http_server.ts`. `http/` is compiled with the full types. */
interface Request {
  readonly url: string;
}
interface Response {
  readonly status: number;
}
