import assert from "node:assert/strict";
import { test } from "node:test";
import { judge } from "../../bench/measurement.ts";
import { jsonLine, resultOf, textTable } from "../../bench/report.ts";
import { withBaseline, withoutBaseline } from "../../bench/workload.ts";

const MACHINE = { description: "AMD EPYC, 2 cores, linux x64", runtime: "bun 1.4.4", commit: "abc1234" };
const WITH_BASELINE = withBaseline(
  {
    workload: "http-produce",
    figure: "records_per_s",
    unit: "1/s",
    beside: "parse-only handler",
    target: { of: "ratio", atLeast: 0.6 },
  },
  { value: 41_000.4, besideValue: 60_000, ratio: 0.68333, ratioRange: [0.61, 0.7] },
);
const WITHOUT_BASELINE = withoutBaseline({ workload: "soak", figure: "memory_at_end_mb", unit: "MB" }, 152.71);

test("jsonLine() writes the fields in a fixed order", () => {
  assert.equal(
    jsonLine(resultOf(WITH_BASELINE, MACHINE)),
    '{"workload":"http-produce","figure":"records_per_s","value":41000,"unit":"1/s","beside":"parse-only handler",' +
      '"besideValue":60000,"ratio":0.6833,"runtime":"bun 1.4.4","commit":"abc1234"}',
  );
  assert.equal(
    jsonLine(resultOf(WITHOUT_BASELINE, MACHINE)),
    '{"workload":"soak","figure":"memory_at_end_mb","value":152.7,"unit":"MB","beside":null,"besideValue":null,' +
      '"ratio":null,"runtime":"bun 1.4.4","commit":"abc1234"}',
  );
});

test("textTable() aligns its columns", () => {
  assert.equal(
    textTable([WITH_BASELINE, WITHOUT_BASELINE]),
    [
      "workload      figure             value  unit  baseline            baseline value  ratio  rounds     target",
      "http-produce  records_per_s     41,000  1/s   parse-only handler          60,000   0.68  0.61–0.70  ratio ≥ 0.6: yes",
      "soak          memory_at_end_mb   152.7  MB",
    ].join("\n"),
  );
});

test("judge() treats a target's limit as inclusive", () => {
  const ratio = { of: "ratio", atLeast: 0.7 } as const;
  assert.equal(judge(1, 0.7, ratio), "ratio ≥ 0.7: yes");
  assert.equal(judge(1, 0.69, ratio), "ratio ≥ 0.7: no");
  const value = { of: "value", atMost: 150 } as const;
  assert.equal(judge(150, null, value), "≤ 150: yes");
  assert.equal(judge(150.1, null, value), "≤ 150: no");
  assert.equal(judge(1, 1, null), "");
});
