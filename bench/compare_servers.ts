/** Compares two servers by applying the same load to each in alternating rounds. */
import type { Measurement, Target } from "./measurement.ts";
import { type LoadClient, runLoad } from "./load.ts";
import { compareInRounds, type Comparison, comparisonOf } from "./rounds.ts";
import { cpuTimeMs, type ServerProcess } from "./server_process.ts";
import { type BenchContext, withBaseline } from "./workload.ts";

/** A server and the clients that generate its load. */
export interface LoadedServer {
  readonly server: ServerProcess;
  readonly clients: readonly LoadClient[];
}

/** The labels of the resulting measurements, and the number of records per request. */
export interface ComparisonLabels {
  readonly workload: string;
  /** The prefix of both measurement names, such as `single_`. May be empty. */
  readonly prefix: string;
  readonly beside: string;
  readonly records: number;
  readonly target?: Target;
}

/**
 * Measures records per second and the server's CPU time per record, and then closes the clients. CPU time remains
 * meaningful on a busy machine, where throughput suffers because processes compete for cores.
 */
export async function compareServers(
  context: BenchContext,
  names: ComparisonLabels,
  baseline: LoadedServer,
  subject: LoadedServer,
): Promise<Measurement[]> {
  const rounds = context.isSmoke ? 1 : 5;
  const roundMs = context.isSmoke ? 100 : 2_000;
  const baselineCosts: number[] = [];
  const subjectCosts: number[] = [];
  const measure = async ({ server, clients }: LoadedServer, costs: number[]) => {
    const beforeMs = await cpuTimeMs(server.processId);
    const { requests, perSecond } = await runLoad(context.platform.clock, clients, roundMs);
    costs.push((await cpuTimeMs(server.processId) - beforeMs) * 1_000 / requests);
    return perSecond;
  };
  try {
    const rate = await compareInRounds(
      rounds,
      () => measure(baseline, baselineCosts),
      () => measure(subject, subjectCosts),
    );
    const cost = comparisonOf(baselineCosts.slice(-rounds), subjectCosts.slice(-rounds));
    return toMeasurements(names, rate, cost);
  } finally {
    for (const client of [...baseline.clients, ...subject.clients]) client.close();
  }
}

function toMeasurements(names: ComparisonLabels, rate: Comparison, cost: Comparison): Measurement[] {
  const { workload, prefix, beside, records, target } = names;
  const rateNamed = { workload, figure: `${prefix}records_per_s`, unit: "1/s", beside };
  const measurements = [
    withBaseline(target === undefined ? rateNamed : { ...rateNamed, target }, scaled(rate, records)),
  ];
  // CPU time is unavailable outside Linux, and a smoke run may use too few clock ticks to compute a ratio.
  if (Number.isFinite(cost.ratio)) {
    const costNamed = { workload, figure: `${prefix}server_us_per_record`, unit: "us", beside };
    measurements.push(withBaseline(costNamed, scaled(cost, 1 / records)));
  }
  return measurements;
}

/** Converts a comparison to another unit. */
function scaled(comparison: Comparison, factor: number): Comparison {
  const { value, besideValue } = comparison;
  return { ...comparison, value: value * factor, besideValue: besideValue * factor };
}
