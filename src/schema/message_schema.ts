import { assert } from "../base/assert.ts";
import { concatBytes } from "../bytes/concat.ts";
import { compileReader, type ReadFunction } from "./compile_reader.ts";
import { compileWriter, type WriteFunction } from "./compile_writer.ts";
import type { Fields, StructInput, StructValue } from "./field.ts";
import { SchemaReader } from "./schema_reader.ts";
import { SchemaWriter } from "./schema_writer.ts";
import { parseVersions, type VersionRange } from "./versions.ts";

/** Why the input does not match the schema. */
export interface SchemaError {
  readonly error: string;
}

export function isSchemaError(read: object): read is SchemaError {
  return "error" in read;
}

export interface SchemaVersions {
  /** In Kafka's notation, such as `4-18`. */
  readonly versions: string;
  /** Versions with compact lengths and tagged fields: `12+` or `none`. */
  readonly flexible: string;
}

/**
 * All versions of a Kafka message, or of the key or value of a record in an internal topic.
 *
 * - The reader and writer for a version are generated on first use (see `compileReader`). They are as fast as
 *   hand-written code (`kafka-codec` in the benchmarks).
 * - A test compares each declaration with a digest of Kafka's definition. `tools/kafka_schemas.ts FOLDER` generates the
 *   digests, and an interop suite compares them with the definitions in Kafka's jars.
 * - Counts and lengths are checked against the remaining input before any allocation, and a message may have at most
 *   `LIMITS.schemaItemsMax` array items. As in Kafka, trailing bytes are ignored and invalid UTF-8 becomes U+FFFD.
 * - An int64 is a `number`, exact within ±2^53. Byte strings are read as views and written as slices, so a fetched
 *   batch is not copied between the log and the socket.
 */
export class MessageSchema<const F extends Fields = Fields> implements AnySchema {
  readonly name: string;
  readonly fields: F;
  readonly versions: VersionRange;
  readonly declared: SchemaVersions;
  readonly #flexibleVersions: VersionRange | null;
  readonly #readers: (ReadFunction | undefined)[] = [];
  readonly #writers: (WriteFunction | undefined)[] = [];

  constructor(name: string, declared: SchemaVersions, fields: F) {
    const versions = parseVersions(declared.versions);
    assert(versions !== null, `${name} declares no versions`);
    this.name = name;
    this.fields = fields;
    this.declared = declared;
    this.versions = versions;
    this.#flexibleVersions = parseVersions(declared.flexible);
  }

  hasVersion(version: number): boolean {
    return version >= this.versions.min && version <= this.versions.max;
  }

  isFlexible(version: number): boolean {
    const flexible = this.#flexibleVersions;
    return flexible !== null && version >= flexible.min && version <= flexible.max;
  }

  /**
   * Reads from the reader's current position. If `reader.error` is set afterward, the returned value is meaningless.
   */
  read(reader: SchemaReader, version: number): StructValue<F> {
    const read = this.#readers[version] ??= this.#compileReader(version);
    return read(reader) as StructValue<F>;
  }

  /** Omits fields that the version does not include. See `FieldOptions.ignorable`. */
  write(writer: SchemaWriter, value: StructInput<F>, version: number): void {
    const write = this.#writers[version] ??= this.#compileWriter(version);
    write(writer, value);
  }

  /** Decodes a value from the start of `bytes`. As in Kafka, trailing bytes are ignored. */
  decode(bytes: Uint8Array, version: number): StructValue<F> | SchemaError {
    const reader = new SchemaReader(bytes);
    const value = this.read(reader, version);
    return reader.error === null ? value : { error: `${this.name} v${version}: ${reader.error}` };
  }

  encode(value: StructInput<F>, version: number): Uint8Array {
    const writer = new SchemaWriter();
    this.write(writer, value, version);
    return concatBytes(writer.finish());
  }

  /** Encodes with an int16 version prefix, the format of keys and values in internal topics. */
  encodeVersioned(value: StructInput<F>, version: number): Uint8Array {
    const writer = new SchemaWriter();
    writer.int16(version);
    this.write(writer, value, version);
    return concatBytes(writer.finish());
  }

  /** The inverse of `encodeVersioned`. An unknown version is an error. */
  decodeVersioned(bytes: Uint8Array): StructValue<F> | SchemaError {
    const reader = new SchemaReader(bytes);
    const version = reader.int16();
    if (reader.error === null && !this.hasVersion(version)) return { error: `${this.name} has no version ${version}` };
    const value = reader.error === null ? this.read(reader, version) : null;
    return value === null || reader.error !== null ? { error: `${this.name}: ${reader.error}` } : value;
  }

  #compileReader(version: number): ReadFunction {
    this.#assertVersion(version);
    return compileReader(this.fields, version, this.isFlexible(version));
  }

  #compileWriter(version: number): WriteFunction {
    this.#assertVersion(version);
    return compileWriter(this.fields, version, this.isFlexible(version));
  }

  #assertVersion(version: number): void {
    assert(this.hasVersion(version), () => `${this.name} has no version ${version}`);
  }
}

/** A schema whose field types are not statically known. */
export interface AnySchema {
  readonly name: string;
  readonly fields: Fields;
  readonly versions: VersionRange;
  readonly declared: SchemaVersions;
  hasVersion(version: number): boolean;
  isFlexible(version: number): boolean;
  read(reader: SchemaReader, version: number): object;
  /** `value` must be valid input for this schema. */
  write(writer: SchemaWriter, value: never, version: number): void;
}

/** The decoded type of a schema. */
export type MessageValue<S> = S extends MessageSchema<infer F> ? StructValue<F> : never;
/** The input type of a schema's writer. */
export type MessageInput<S> = S extends MessageSchema<infer F> ? StructInput<F> : never;
