import { LIMITS } from "../../base/limits.ts";
import { type Http2Stream, NOBODY, type StreamReceiver } from "./http2/http2_stream.ts";

const ANSWER = "This port speaks gRPC, Kafka's protocol and native frames. The HTTP API has a port of its own.\n";

/** A request over HTTP/2 that is no gRPC, from a browser or curl: told so when it is complete. */
export class OtherRequest implements StreamReceiver {
  readonly #stream: Http2Stream;

  constructor(stream: Http2Stream) {
    this.#stream = stream;
  }

  onData(): void {
    // Its window is never enlarged: a long one is answered before it has to stop.
    if (this.#stream.receiveWindow < LIMITS.http2WindowBytes / 2) void this.#answer();
  }

  onEnd(): void {
    void this.#answer();
  }

  onGone(): void {}

  async #answer(): Promise<void> {
    this.#stream.receiver = NOBODY;
    this.#stream.respond([[":status", "415"], ["content-type", "text/plain"]]);
    await this.#stream.send(new TextEncoder().encode(ANSWER));
    this.#stream.end([]);
  }
}
