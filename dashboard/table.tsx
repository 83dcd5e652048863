import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { formatCount } from "./format.ts";

export interface Column<Row> {
  readonly title: string;
  readonly render: (row: Row) => ComponentChildren;
  /** Returns the sort key. A column without one is not sortable. */
  readonly sortKey?: (row: Row) => string | number;
  readonly isNumber?: boolean;
  /** Hides the column on narrow screens. */
  readonly isOptional?: boolean;
}

export interface TableProps<Row> {
  /** The accessible name of the table, for screen readers. */
  readonly label: string;
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  readonly keyOf: (row: Row) => string;
  /** The title of the initial sort column. */
  readonly sortedBy?: string;
  readonly empty: ComponentChildren;
}

const INITIAL_ROWS = 100;

/** A table that sorts when a column heading is clicked. It shows 100 rows initially and more on demand. */
export function Table<Row>({ label, columns, rows, keyOf, sortedBy, empty }: TableProps<Row>) {
  const [order, setOrder] = useState({ title: sortedBy ?? "", isReversed: false });
  const [rowsMax, setRowsMax] = useState(INITIAL_ROWS);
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
                {columns.map((column) => <td key={column.title} class={classOf(column)}>{column.render(row)}</td>)}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {rest > 0 && (
        <button type="button" class="more" onClick={() => setRowsMax(rowsMax + 5 * INITIAL_ROWS)}>
          Show more ({formatCount(rest)} remaining)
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
  const { title, sortKey } = column;
  if (sortKey === undefined) return <th scope="col" class={classOf(column)}>{title}</th>;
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

/** Sorts strings in ascending and numbers in descending order, unless reversed. */
function sortRows<Row>(rows: readonly Row[], column: Column<Row> | undefined, isReversed: boolean): readonly Row[] {
  const sortKey = column?.sortKey;
  if (sortKey === undefined) return rows;
  const sign = isReversed ? -1 : 1;
  return rows.map((row) => ({ row, value: sortKey(row) })).sort(({ value: left }, { value: right }) => {
    if (typeof left === "number" && typeof right === "number") return sign * (right - left);
    return sign * (left < right ? -1 : left > right ? 1 : 0);
  }).map(({ row }) => row);
}

function classOf<Row>({ isNumber, isOptional }: Column<Row>): string {
  return `${isNumber ? "number" : ""}${isOptional ? " extra" : ""}`.trim();
}
