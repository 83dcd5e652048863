import { useEffect, useRef, useState } from "preact/hooks";

export interface PollResult<Value> {
  /** The last successful result, or undefined before the first one. */
  readonly value: Value | undefined;
  /** The error of the last request, or null if it succeeded. */
  readonly error: Error | null;
  /** Polls again immediately. */
  readonly reload: () => void;
}

/**
 * Polls while the page is visible, and restarts when one of `inputs` changes. The interval is at least ten times the
 * duration of the last request, so that the dashboard adds little load to a busy broker.
 */
export function usePolling<Value>(
  load: (signal: AbortSignal) => Promise<Value>,
  intervalMs: number,
  inputs: readonly unknown[] = [],
): PollResult<Value> {
  const [state, setState] = useState<{ value: Value | undefined; error: Error | null }>(INITIAL_STATE);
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
        if (!aborter.signal.aborted) setState({ value, error: null });
      } catch (thrown) {
        const error = thrown instanceof Error ? thrown : new Error(String(thrown));
        if (!aborter.signal.aborted) setState(({ value }) => ({ value, error }));
      }
      isRunning = false;
      // Poll again soon after the first request, because rates need two samples.
      const delayMs = Math.max(isFirst ? Math.min(intervalMs, 1_000) : intervalMs, 10 * (performance.now() - startMs));
      isFirst = false;
      if (!aborter.signal.aborted && !document.hidden) timer = setTimeout(run, delayMs);
    };
    const onVisible = (): void => {
      if (!document.hidden) void run();
    };
    reload.current = () => void run();
    setState(INITIAL_STATE);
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

const INITIAL_STATE = { value: undefined, error: null };
