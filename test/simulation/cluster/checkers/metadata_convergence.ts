import { Violation } from "../../observation.ts";

/** Metadata convergence (I14): nodes that have applied the metadata log up to the same offset have identical topics. */
export class MetadataConvergence {
  /** The topics at each metadata offset, and the first host that reported them. */
  readonly #known = new Map<number, { readonly host: string; readonly topics: string }>();

  /**
   * Checks `topics`, the serialized topic metadata of `host` at this offset. Returns whether it was compared with
   * another host's.
   */
  observe(host: string, metadataOffset: number, topics: string): boolean {
    const known = this.#known.get(metadataOffset);
    if (known === undefined) this.#known.set(metadataOffset, { host, topics });
    else if (known.topics !== topics) {
      throw new Violation(
        "I14",
        `at metadata offset ${metadataOffset} ${host} has\n${topics}\n${known.host} had\n${known.topics}`,
      );
    }
    return known !== undefined && known.host !== host;
  }
}
