import { useEffect, useRef, useState } from "preact/hooks";

export interface Polled<Value> {
  /** The last answer; undefined before the first one. */
  readonly value: Value | undefined;
  /** Why the last request failed; null when it did not. */
  readonly fault: Error | null;
  /** Asks again at once. */
  readonly reload: () => void;
}

/**
 * Asks again and again while the page is visible, and anew when one of `inputs` changes. An answer that takes long is
 * asked for less often: the page takes at most a tenth of the time of a busy broker.
 */
export function usePolled<Value>(
  load: (signal: AbortSignal) => Promise<Value>,
  everyMs: number,
  inputs: readonly unknown[] = [],
): Polled<Value> {
  const [state, setState] = useState<{ value: Value | undefined; fault: Error | null }>(NOTHING);
  const reload = useRef(() => {});
  useEffect(() => {
    const aborter = new AbortController();
    let timer = 0;
    let isRunning = false;
    let isFirst = true;
    const run = async (): Promise<void> => {
      if (isRunning) return;
      isRunning = true;
      clearTimeout(timer);
      const startMs = performance.now();
      try {
        const value = await load(aborter.signal);
        if (!aborter.signal.aborted) setState({ value, fault: null });
      } catch (thrown) {
        const fault = thrown instanceof Error ? thrown : new Error(String(thrown));
        if (!aborter.signal.aborted) setState(({ value }) => ({ value, fault }));
      }
      isRunning = false;
      // The second look comes soon: rates are known from then on.
      const pauseMs = Math.max(isFirst ? Math.min(everyMs, 1_000) : everyMs, 10 * (performance.now() - startMs));
      isFirst = false;
      if (!aborter.signal.aborted && !document.hidden) timer = setTimeout(run, pauseMs);
    };
    const onVisible = (): void => {
      if (!document.hidden) void run();
    };
    reload.current = () => void run();
    setState(NOTHING);
    void run();
    document.addEventListener("visibilitychange", onVisible);
    return () => {
      aborter.abort();
      clearTimeout(timer);
      document.removeEventListener("visibilitychange", onVisible);
    };
  }, inputs);
  return { ...state, reload: () => reload.current() };
}

const NOTHING = { value: undefined, fault: null };
