import { signal } from "@preact/signals";
import { useEffect, useRef, useState } from "preact/hooks";
import UPlot from "uplot";

export interface Line {
  readonly name: string;
  readonly values: readonly (number | null)[];
}

export interface ChartProps {
  readonly title: string;
  /** Milliseconds since the Unix epoch. */
  readonly times: readonly number[];
  /** One or two series. */
  readonly lines: readonly Line[];
  /** Formats a value for the axis and the legend. */
  readonly text: (value: number) => string;
}

const HEIGHT = 180;
const SECONDS_MIN = 60;
const COLORS = ["--first", "--second"] as const;
/** The time range of all charts, in minutes. */
export const minutes = signal(15);
const darkScheme = matchMedia("(prefers-color-scheme: dark)");
const clock = new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit" });
const clockWithSeconds = new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit", second: "2-digit" });

/** A time series chart. The legend shows the values under the pointer, or else the latest values. */
export function Chart({ title, times, lines, text }: ChartProps) {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot | null>(null);
  const [hoveredIndex, setHoveredIndex] = useState<number | null>(null);
  const [isDark, setDark] = useState(darkScheme.matches);
  const latest = useRef({ times, lines });
  latest.current = { times, lines };
  const draw = (): void => plot.current?.setData(dataOf(latest.current));

  useEffect(() => {
    const onChange = (): void => setDark(darkScheme.matches);
    darkScheme.addEventListener("change", onChange);
    return () => darkScheme.removeEventListener("change", onChange);
  }, []);
  useEffect(() => {
    const element = container.current!;
    const created = new UPlot(optionsOf(element, lines.length, text, setHoveredIndex), dataOf(latest.current), element);
    plot.current = created;
    const observer = new ResizeObserver(() => created.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [isDark]);
  useEffect(draw, [times, minutes.value]);

  const at = hoveredIndex !== null && hoveredIndex < times.length ? hoveredIndex : times.length - 1;
  return (
    <figure class="chart">
      <figcaption>
        <h2>{title}</h2>
        <ul>
          {lines.map(({ name, values }, index) => (
            <li key={name} class={`line-${index}`}>
              {name} <b>{typeof values[at] === "number" ? text(values[at]) : "–"}</b>
            </li>
          ))}
        </ul>
        <time>{hoveredIndex !== null && times[at] !== undefined ? clockWithSeconds.format(times[at]) : ""}</time>
      </figcaption>
      <div ref={container} aria-hidden="true" />
    </figure>
  );
}

function dataOf({ times, lines }: Pick<ChartProps, "times" | "lines">): UPlot.AlignedData {
  return [times.map((time) => time / 1_000), ...lines.map(({ values }) => [...values])] as UPlot.AlignedData;
}

function optionsOf(
  element: HTMLElement,
  lineCount: number,
  text: (value: number) => string,
  onHover: (index: number | null) => void,
): UPlot.Options {
  const style = getComputedStyle(document.documentElement);
  const color = (name: string): string => style.getPropertyValue(name).trim();
  const axis: UPlot.Axis = {
    stroke: color("--soft"),
    font: "11px system-ui, sans-serif",
    grid: { stroke: color("--line"), width: 1 },
    ticks: { show: false },
  };
  return {
    width: element.clientWidth,
    height: HEIGHT,
    padding: [8, 8, 0, 0],
    legend: { show: false },
    cursor: { sync: { key: "time" }, points: { size: 6 }, drag: { x: false, y: false } },
    hooks: {
      setCursor: [({ cursor }) => onHover(cursor.left !== undefined && cursor.left >= 0 ? cursor.idx ?? null : null)],
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 70,
        values: (_plot, splits, _axis, _space, stepSeconds) =>
          splits.map((second) => (stepSeconds < 60 ? clockWithSeconds : clock).format(second * 1_000)),
      },
      { ...axis, size: 56, space: 34, values: (_plot, splits) => splits.map(text) },
    ],
    scales: {
      x: {
        // Shrink the range to the available history, because a recently started broker has little.
        range: ({ data: [seconds] }) => {
          const end = seconds.at(-1) ?? Date.now() / 1_000;
          return [Math.max(end - minutes.peek() * 60, Math.min(seconds[0] ?? end, end - SECONDS_MIN)), end];
        },
      },
      y: { range: (_plot, _lowest, highest) => [0, Math.max(1, (highest ?? 0) * 1.1)] },
    },
    series: [
      {},
      ...COLORS.slice(0, lineCount).map((name): UPlot.Series => ({
        stroke: color(name),
        fill: color(`${name}-area`),
        width: 1.5,
        points: { show: false },
      })),
    ],
  };
}
