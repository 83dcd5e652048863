import type { BrokerApi } from "../../broker/broker_api.ts";
import type { GroupLag } from "./groups_api.ts";

/** A coordinator knows the positions, and the leaders where their partitions end: it may have no replica of them. */
export async function lagsAtLeaders(
  broker: Pick<BrokerApi, "partitionStates">,
  lags: readonly GroupLag[],
): Promise<GroupLag[]> {
  const topics = [...new Set(lags.map(({ topic }) => topic))];
  const states = new Map((await broker.partitionStates(topics)).map((each, at) => [topics[at], each]));
  return lags.map((lag) => {
    const end = states.get(lag.topic)?.[lag.partition]?.highWatermark ?? lag.end;
    return { ...lag, end, lag: Math.max(0, end - lag.offset) };
  });
}
