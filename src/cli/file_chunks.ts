import { isPlatformError, SentinelError } from "../base/errors.ts";
import type { Disk } from "../platform/disk.ts";

const CHUNK_BYTES = 256 * 1024;

/**
 * Reads a file until EOF, including data appended meanwhile. Each chunk is a new buffer. `onOpen` receives the initial
 * file size.
 */
export async function* readChunks(
  disk: Disk,
  path: string,
  onOpen?: (sizeBytes: number) => void,
): AsyncGenerator<Uint8Array> {
  const file = await disk.open(path, "read");
  try {
    const sizeBytes = await file.sizeBytes();
    onOpen?.(sizeBytes);
    let position = 0;
    while (true) {
      const chunk = new Uint8Array(CHUNK_BYTES);
      const count = await file.readAt(position, chunk).catch((thrown: unknown) => {
        if (position > 0 || sizeBytes > 0 || !isPlatformError(thrown, "io")) throw thrown;
        const detail = `Cannot read ${path} as a regular file. If it is a pipe, redirect it to standard input`;
        throw new SentinelError("invalid_request", detail, { cause: thrown });
      });
      if (count === 0) return;
      position += count;
      yield chunk.subarray(0, count);
    }
  } finally {
    await file.close();
  }
}

/** Reads an entire file as text. Throws `too_large` if it exceeds `bytesMax`. */
export async function readSmallFile(disk: Disk, path: string, bytesMax: number): Promise<string> {
  const pieces: string[] = [];
  let bytes = 0;
  const decoder = new TextDecoder();
  for await (const chunk of readChunks(disk, path)) {
    bytes += chunk.length;
    if (bytes > bytesMax) throw new SentinelError("too_large", `${path} is larger than ${bytesMax} bytes`);
    pieces.push(decoder.decode(chunk, { stream: true }));
  }
  return pieces.join("") + decoder.decode();
}
