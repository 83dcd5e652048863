import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { countText } from "./format.ts";

export interface Column<Row> {
  readonly title: string;
  readonly show: (row: Row) => ComponentChildren;
  /** By which the column can be sorted. */
  readonly by?: (row: Row) => string | number;
  readonly isNumber?: boolean;
  /** Left out where the screen is narrow. */
  readonly isExtra?: boolean;
}

export interface TableProps<Row> {
  /** What the table has, for people who do not see it. */
  readonly label: string;
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  readonly keyOf: (row: Row) => string;
  /** Title of the column by which it is sorted at first. */
  readonly sortedBy?: string;
  readonly empty: ComponentChildren;
}

const ROWS_AT_ONCE = 100;

/** A table that is sorted by a click on a heading. It shows a hundred rows, and more when it is asked for them. */
export function Table<Row>({ label, columns, rows, keyOf, sortedBy, empty }: TableProps<Row>) {
  const [order, setOrder] = useState({ title: sortedBy ?? "", isReversed: false });
  const [rowsMax, setRowsMax] = useState(ROWS_AT_ONCE);
  if (rows.length === 0) return <p class="quiet">{empty}</p>;
  const sorted = sortRows(rows, columns.find(({ title }) => title === order.title), order.isReversed);
  const rest = sorted.length - rowsMax;
  return (
    <>
      <div class="scroll" role="region" aria-label={label} tabIndex={0}>
        <table>
          <thead>
            <tr>
              {columns.map((column) => <Heading key={column.title} column={column} order={order} onSort={setOrder} />)}
            </tr>
          </thead>
          <tbody>
            {sorted.slice(0, rowsMax).map((row) => (
              <tr key={keyOf(row)}>
                {columns.map((column) => <td key={column.title} class={classOf(column)}>{column.show(row)}</td>)}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {rest > 0 && (
        <button type="button" class="more" onClick={() => setRowsMax(rowsMax + 5 * ROWS_AT_ONCE)}>
          Show more of {countText(rest)} others
        </button>
      )}
    </>
  );
}

interface Order {
  readonly title: string;
  readonly isReversed: boolean;
}

function Heading<Row>(
  { column, order, onSort }: { column: Column<Row>; order: Order; onSort: (order: Order) => void },
) {
  const { title, by } = column;
  if (by === undefined) return <th scope="col" class={classOf(column)}>{title}</th>;
  const isSorted = order.title === title;
  const direction = isSorted ? (order.isReversed === (column.isNumber === true) ? "ascending" : "descending") : "none";
  return (
    <th scope="col" class={classOf(column)} aria-sort={direction}>
      <button type="button" onClick={() => onSort({ title, isReversed: isSorted && !order.isReversed })}>
        {title}
      </button>
    </th>
  );
}

/** Texts from A on, numbers from the largest on. */
function sortRows<Row>(rows: readonly Row[], column: Column<Row> | undefined, isReversed: boolean): readonly Row[] {
  const by = column?.by;
  if (by === undefined) return rows;
  const sign = isReversed ? -1 : 1;
  return rows.map((row) => ({ row, value: by(row) })).sort(({ value: left }, { value: right }) => {
    if (typeof left === "number" && typeof right === "number") return sign * (right - left);
    return sign * (left < right ? -1 : left > right ? 1 : 0);
  }).map(({ row }) => row);
}

function classOf<Row>({ isNumber, isExtra }: Column<Row>): string {
  return `${isNumber ? "number" : ""}${isExtra ? " extra" : ""}`.trim();
}
