import type { PartitionId } from "../base/ids.ts";
import type { StoredRecord } from "../records/record.ts";
import { recordToJson } from "../records/record_encoding.ts";
import type { CommandContext } from "./command.ts";
import { type Output, ProgressLine } from "./output.ts";

const RULE = "-".repeat(60);

/** What `consume` prints: heading, records, footer, and how many are still wanted. */
export class RecordPrinter {
  readonly #context: CommandContext;
  readonly #form: RecordForm;
  readonly #messagesMax: number;
  readonly #progress: ProgressLine;
  #hasHeading = false;
  #consumed = 0;

  constructor(context: CommandContext, options: { readonly form: RecordForm; readonly messagesMax: number }) {
    this.#context = context;
    this.#form = options.form;
    this.#messagesMax = options.messagesMax;
    this.#progress = new ProgressLine(context.terminal, context.platform.clock, "records");
  }

  /** How many records are still wanted; none when the output is closed. */
  get wanted(): number {
    return this.#context.output.isReaderGone ? 0 : this.#messagesMax - this.#consumed;
  }

  /** Only the first one is printed. */
  heading(line: string): void {
    if (this.#form !== "lines" || this.#hasHeading) return;
    this.#hasHeading = true;
    this.#context.output.line(line);
    this.#context.output.line(RULE);
  }

  /**
   * Prints those of `records` that are wanted, and says how many these were. Urgent: they are with the operating system
   * when it is done; none of them counts when the reader of the pipe is gone.
   */
  async print(records: readonly StoredRecord[], partition: PartitionId, isUrgent: boolean): Promise<number> {
    const { output, terminal } = this.#context;
    let printed = 0;
    while (printed < records.length && this.wanted > 0) {
      writeRecord(output, this.#form, records[printed]!, partition);
      printed += 1;
      this.#consumed += 1;
    }
    if (isUrgent || output.isFull) await output.flush();
    if (!terminal.stdoutIsTerminal) this.#progress.show(this.#consumed);
    return isUrgent && output.isReaderGone ? 0 : printed;
  }

  endProgress(): Promise<void> {
    return this.#progress.end();
  }

  async footer(): Promise<void> {
    await this.#progress.end();
    if (this.#form === "lines") {
      this.#context.output.line(RULE);
      this.#context.output.line(`Consumed ${this.#consumed} message(s)`);
    }
    await this.#context.output.flush();
  }
}

/** How `consume` prints: the seeds' lines, a line of JSON, or the value alone. */
export type RecordForm = "lines" | "json" | "raw";

/** Bytes are written as they are: a value that is not UTF-8 reaches the pipe unharmed. */
export function writeRecord(output: Output, form: RecordForm, record: StoredRecord, partition: PartitionId): void {
  switch (form) {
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
