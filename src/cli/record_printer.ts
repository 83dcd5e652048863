import type { PartitionId } from "../base/ids.ts";
import type { StoredRecord } from "../records/record.ts";
import { recordToJson } from "../records/record_encoding.ts";
import type { CommandContext } from "./command.ts";
import { type Output, ProgressLine } from "./output.ts";

const RULE = "-".repeat(60);
/** The output format: `offset=… | key=… | value=…` lines, JSON lines, or values only. */
export type RecordFormat = "lines" | "json" | "raw";

/** Prints the heading, records and footer of `consume`, and enforces `--max-messages`. */
export class RecordPrinter {
  readonly #context: CommandContext;
  readonly #format: RecordFormat;
  readonly #messagesMax: number;
  readonly #progress: ProgressLine;
  #hasHeading = false;
  #consumed = 0;

  constructor(context: CommandContext, options: { readonly format: RecordFormat; readonly messagesMax: number }) {
    this.#context = context;
    this.#format = options.format;
    this.#messagesMax = options.messagesMax;
    this.#progress = new ProgressLine(context.terminal, context.platform.clock, "records");
  }

  /** The number of records left to print, or 0 if standard output is closed. */
  get remaining(): number {
    return this.#context.output.isPipeClosed ? 0 : this.#messagesMax - this.#consumed;
  }

  /** Prints the heading. Later calls have no effect. */
  heading(line: string): void {
    if (this.#format !== "lines" || this.#hasHeading) return;
    this.#hasHeading = true;
    this.#context.output.line(line);
    this.#context.output.line(RULE);
  }

  /**
   * Prints at most `remaining` records and returns how many it printed. With `mustFlush`, the records are flushed
   * before the call resolves, and the result is 0 if the reader has closed the pipe.
   */
  async print(records: readonly StoredRecord[], partition: PartitionId, mustFlush: boolean): Promise<number> {
    const { output, terminal } = this.#context;
    let printed = 0;
    while (printed < records.length && this.remaining > 0) {
      writeRecord(output, this.#format, records[printed]!, partition);
      printed += 1;
      this.#consumed += 1;
    }
    if (mustFlush || output.isFull) await output.flush();
    if (!terminal.stdoutIsTerminal) this.#progress.show(this.#consumed);
    return mustFlush && output.isPipeClosed ? 0 : printed;
  }

  endProgress(): Promise<void> {
    return this.#progress.end();
  }

  async footer(): Promise<void> {
    await this.#progress.end();
    if (this.#format === "lines") {
      this.#context.output.line(RULE);
      this.#context.output.line(`Consumed ${this.#consumed} message(s)`);
    }
    await this.#context.output.flush();
  }
}

/** Writes one record. Except in JSON, keys and values are written unchanged, even if they are not valid UTF-8. */
export function writeRecord(output: Output, format: RecordFormat, record: StoredRecord, partition: PartitionId): void {
  switch (format) {
    case "raw":
      if (record.value !== null) output.bytes(record.value);
      break;
    case "json":
      output.text(JSON.stringify(recordToJson(record, partition)));
      break;
    case "lines":
      output.text(`offset=${record.offset} | key=`);
      writeOrNull(output, record.key?.length === 0 ? null : record.key);
      output.text(" | value=");
      writeOrNull(output, record.value);
      break;
  }
  output.endLine();
}

function writeOrNull(output: Output, bytes: Uint8Array | null): void {
  if (bytes === null) output.text("(null)");
  else output.bytes(bytes);
}
