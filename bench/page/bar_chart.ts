/**
 * Draws horizontal bar charts as SVG. A chart paints its own background and follows the reader's color scheme, so it is
 * legible on light and dark pages. Every bar is labeled with its name and value, so no information depends on color.
 */

export interface Bar {
  readonly label: string;
  readonly value: number;
  /** The value as it is printed after the bar. */
  readonly text: string;
}

export interface BarGroup {
  readonly title: string;
  /** The unit, and whether higher or lower is better. */
  readonly subtitle: string;
  /** The first bar is highlighted. */
  readonly bars: readonly Bar[];
  /** The value of a full-length bar. Bars always start at zero. */
  readonly scaleMax: number;
}

export interface BarChart {
  readonly title: string;
  readonly columns: number;
  readonly groups: readonly BarGroup[];
  readonly footer: string;
}

const WIDTH = 840;
const MARGIN = 20;
const TITLE_HEIGHT = 44;
const LINE_HEIGHT = 18;
const ROW_HEIGHT = 22;
const GROUP_GAP = 14;
const LABEL_WIDTH = 170;
const VALUE_WIDTH = 84;
const STYLE = `
text { font: 13px -apple-system, "Segoe UI", Helvetica, Arial, sans-serif; fill: #1f2328 }
.title { font-size: 17px; font-weight: 600 }
.strong { font-weight: 600 }
.muted { font-size: 12px; font-weight: 400; fill: #59636e }
.card { fill: #ffffff; stroke: #d1d9e0 }
.subject { fill: #0969da }
.other { fill: #8c959f }
@media (prefers-color-scheme: dark) {
  text { fill: #f0f6fc }
  .muted { fill: #9198a1 }
  .card { fill: #0d1117; stroke: #3d444d }
  .subject { fill: #4493f8 }
  .other { fill: #6e7681 }
}
`;

export function barChartSvg({ title, columns, groups, footer }: BarChart): string {
  const columnWidth = (WIDTH - 2 * MARGIN) / columns;
  const elements = [text(MARGIN, 32, "title", title)];
  let top = TITLE_HEIGHT;
  for (let first = 0; first < groups.length; first += columns) {
    const drawn = groups.slice(first, first + columns).map((group, column) =>
      drawGroup(group, MARGIN + column * columnWidth, top, columnWidth)
    );
    elements.push(...drawn.flatMap((group) => group.elements));
    top = Math.max(...drawn.map((group) => group.bottom)) + GROUP_GAP;
  }
  const height = top + 28;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${height}" viewBox="0 0 ${WIDTH} ${height}">`,
    `<title>${escapeXml(title)}</title>`,
    `<style>${STYLE}</style>`,
    `<rect class="card" x="0.5" y="0.5" width="${WIDTH - 1}" height="${height - 1}" rx="6"/>`,
    ...elements,
    text(MARGIN, top + 12, "muted", footer),
    "</svg>\n",
  ].join("\n");
}

function drawGroup({ title, subtitle, bars, scaleMax }: BarGroup, left: number, top: number, width: number) {
  const elements = [
    text(left, top + LINE_HEIGHT, "strong", title),
    text(left, top + 2 * LINE_HEIGHT - 2, "muted", subtitle),
  ];
  const barLeft = left + LABEL_WIDTH;
  let y = top + 2 * LINE_HEIGHT + 6;
  for (const [index, bar] of bars.entries()) {
    const length = Math.max(1, Math.round(bar.value / scaleMax * (width - LABEL_WIDTH - VALUE_WIDTH)));
    elements.push(
      text(left, y + 13, "label", bar.label),
      `<rect class="${index === 0 ? "subject" : "other"}" x="${barLeft}" y="${y}" width="${length}" height="16"/>`,
      text(barLeft + length + 6, y + 13, index === 0 ? "strong" : "label", bar.text),
    );
    y += ROW_HEIGHT;
  }
  return { elements, bottom: y - 6 };
}

function text(x: number, y: number, className: string, content: string): string {
  return `<text class="${className}" x="${x}" y="${y}">${escapeXml(content)}</text>`;
}

function escapeXml(content: string): string {
  return content.replaceAll("&", "&amp;").replaceAll("<", "&lt;");
}
