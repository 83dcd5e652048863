import { Violation } from "../../observation.ts";

/** I14: two nodes that have applied the same records of the metadata log know the same topics. */
export class EqualTables {
  /** What was known at each offset, and by whom first. */
  readonly #known = new Map<number, { readonly host: string; readonly topics: string }>();

  /** Whether another node had the same offset. `topics`: all that `host` knows of them at this offset, as text. */
  look(host: string, metadataOffset: number, topics: string): boolean {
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
