import type { DiskEffect } from "../../adapters/simulation/disk.ts";
import type { Volume } from "../../adapters/simulation/volume.ts";

/** A point between two disk effects at which the process can die. */
export interface CrashPoint {
  /** The last effect before the crash. */
  readonly effect: DiskEffect;
  /** The disk after that effect. */
  readonly volume: Volume;
  /**
   * The number of ledger events before the *next* effect. A process that dies just before it leaves the same disk but
   * has acknowledged the most, which exposes an acknowledgement that precedes its sync.
   */
  readonly ledgerLength: number;
}

/** Keeps a copy of the disk after every effect. */
export class CrashPointRecorder {
  readonly points: CrashPoint[] = [];
  readonly #ledger: { readonly length: number };
  #last: { readonly effect: DiskEffect; readonly volume: Volume } | null = null;
  /** While false, effects are part of every image but are not crash points. */
  isOn = false;

  /** `ledger` is the growing list of client requests and responses. */
  constructor(ledger: { readonly length: number }) {
    this.#ledger = ledger;
  }

  record(effect: DiskEffect, volume: Volume): void {
    this.endPoint();
    if (this.isOn) this.#last = { effect, volume: volume.copy() };
  }

  /** Completes the latest crash point. Call it when the scenario ends, or before it modifies the disk itself. */
  endPoint(): void {
    if (this.#last !== null) this.points.push({ ...this.#last, ledgerLength: this.#ledger.length });
    this.#last = null;
  }
}
