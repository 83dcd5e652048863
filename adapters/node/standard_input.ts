import { platformError } from "./errors.ts";

/** Wraps a runtime's standard input stream so that it fails with `PlatformError`s. */
export async function* standardInput(stream: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  try {
    yield* stream;
  } catch (thrown) {
    throw platformError(thrown, "read from", "standard input");
  }
}
