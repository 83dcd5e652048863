import { Violation } from "../../observation.ts";
import type { GroupState, VoterState } from "../ground_truth.ts";

/** A condition that has held without interruption since `sinceMs`. */
interface Defect {
  readonly sinceMs: number;
  /** For a lagging voter, the commit offset at that time. */
  readonly offset: number;
}

/**
 * Honest status (I54): the status is safe only if every Raft group keeps a working majority when any one node stops. A
 * voter does not work if it has had a problem since before the request, or still lacks a record that was committed
 * before it. Only what happens during the request is excused, because no response can cover that.
 */
export class HonestStatus {
  #defects = new Map<string, Defect>();
  #groups: readonly GroupState[] = [];

  observe(nowMs: number, groups: readonly GroupState[]): void {
    const defects = new Map<string, Defect>();
    for (const { id, committedOffset, voters } of groups) {
      const now = { sinceMs: nowMs, offset: committedOffset };
      const hold = (key: string) => defects.set(key, this.#defects.get(key) ?? now);
      if (voters.length < 3) hold(`${id} small`);
      for (const { node, problem, durableOffset } of voters) {
        if (problem !== null) hold(`${id} ${node} problem`);
        if (durableOffset >= committedOffset) continue;
        const lag = this.#defects.get(`${id} ${node} lag`);
        defects.set(`${id} ${node} lag`, lag !== undefined && durableOffset < lag.offset ? lag : now);
      }
    }
    [this.#defects, this.#groups] = [defects, groups];
  }

  /** Called right after `observe`, when `host` responds to a request that it received at `requestedMs`. */
  reportedSafe(host: string, requestedMs: number): void {
    const has = (key: string): boolean => (this.#defects.get(key)?.sinceMs ?? Infinity) < requestedMs;
    for (const { id, name, voters } of this.#groups) {
      const defectOf = ({ node, problem }: VoterState): string[] => {
        if (has(`${id} ${node} problem`)) return [`node ${node} ${problem}`];
        return has(`${id} ${node} lag`) ? [`node ${node} lags`] : [];
      };
      const defects = voters.flatMap(defectOf);
      if (2 * (voters.length - defects.length - 1) > voters.length) continue;
      if (defects.length === 0 && !has(`${id} small`)) continue;
      const state = [`${name} has the voters ${voters.map(({ node }) => node)}`, ...defects].join(", and ");
      throw new Violation("I54", `${host} reports that any node can be stopped, but ${state}`);
    }
  }
}
