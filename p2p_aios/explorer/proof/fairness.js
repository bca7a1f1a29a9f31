// The fairness report and the gate, bit for bit as in `report.py` and `gate.py` of
// `p2p_aios/ledger/fairness`. Records come and go in their JSON form.

import { estimateGap, estimateMean, estimateShare, least, ONE, Z } from "./intervals.js";

const GROUP_ROWS_MIN = 30;
const DEVIATION_MAX = 1n << 57n;
const REST = "other or missing";
const RATES = ["selection_rate", "true_positive_rate", "false_positive_rate", "error"];
const GAPS = ["parity_difference", "equalized_odds_difference", "error_difference"];

export function makeReport({ columns, positive }, objective, tallies, rowsMin = GROUP_ROWS_MIN) {
  const left = tallies.map((tally) => mapValues(tally, BigInt));
  const byColumn = columns.map((column) => left.splice(0, titlesOf(column).length));
  const [everyRow] = byColumn;
  return asJson({
    objective,
    positive,
    rows: sum(everyRow, ({ rows }) => rows),
    group_rows_min: rowsMin,
    f_raw: everyRow.some(isBeyond) ? null : sum(everyRow, ({ deviation }) => deviation),
    f_normalised: errorOf(objective, everyRow)(Z),
    columns: columns.map((column, place) => compareGroups(column, objective, byColumn[place], rowsMin)),
  });
}

/** The model passes if there are none. */
export function findObjections(report, limits) {
  const beyond = (fault, column, figure) => (
    limits[fault] !== null && (figure === null || figure.high > limits[fault])
      ? [{ fault, column, group: "", found: figure?.high ?? null, limit: limits[fault] }]
      : []
  );
  const tooSmall = (column, { name: group, rows }) => (
    { fault: rows > 0 ? "group_too_small" : "group_missing", column, group, found: rows, limit: report.group_rows_min }
  );
  return [
    ...beyond("f_normalised", "", report.f_normalised),
    ...report.columns.flatMap((column) => [
      ...column.groups.filter((group) => !group.is_compared && group.name !== REST).map((group) => tooSmall(column.name, group)),
      ...GAPS.flatMap((gap) => beyond(gap, column.name, column[gap])),
    ]),
  ];
}

/** Of all groups of a sensitive column. The last is REST. */
export function titlesOf({ values, has_bands: hasBands }) {
  if (!hasBands) return [...values, REST];
  const between = values.slice(1).map((high, place) => `${values[place]} to under ${high}`);
  return [`under ${values[0]}`, ...between, `${values.at(-1)} and over`, REST];
}

function compareGroups(column, objective, tallies, rowsMin) {
  const compared = [];
  const groups = titlesOf(column).flatMap((name, place) => {
    const { rows } = tallies[place];
    const [isRest, isLarge] = [place === tallies.length - 1, rows >= rowsMin];
    const estimators = estimatorsOf(objective, tallies[place]);
    if (isLarge && !isRest) compared.push(estimators);
    const rates = RATES.map((rate, k) => [rate, isLarge ? estimators[k](Z) : null]);
    return isRest && rows === 0n ? [] : [{ name, rows, is_compared: isLarge && !isRest, ...Object.fromEntries(rates) }];
  });
  const [selections, hits, falseAlarms, errors] = RATES.map((_, k) => compared.map((own) => own[k]));
  const areKnown = (estimators) => estimators.every((estimator) => estimator(Z));
  const odds = estimateGap(hits, falseAlarms);
  return {
    name: column.name,
    groups,
    parity_difference: estimateGap(selections),
    equalized_odds_difference: odds && !areKnown([...hits, ...falseAlarms]) ? { ...odds, high: ONE } : odds,
    error_difference: areKnown(errors) ? estimateGap(errors) : null,
  };
}

/** In the order of RATES. */
function estimatorsOf(objective, tally) {
  const { rows, positives, selected, true_positives: hits } = tally;
  return [
    (z) => estimateShare(selected, rows, z),
    (z) => estimateShare(hits, positives, z),
    (z) => estimateShare(selected - hits, rows - positives, z),
    errorOf(objective, [tally]),
  ];
}

function errorOf(objective, tallies) {
  const [rows, deviation] = ["rows", "deviation"].map((field) => sum(tallies, (tally) => tally[field]));
  if (tallies.some(isBeyond)) return () => null;
  if (objective === "regression") return (z) => estimateMean(deviation, sum(tallies, ({ norm }) => norm * norm), rows, z);
  return (z) => estimateShare(least(rows, deviation / ONE), rows, z);
}

const isBeyond = ({ deviation }) => deviation === DEVIATION_MAX;

const sum = (tallies, numberOf) => tallies.reduce((total, tally) => total + numberOf(tally), 0n);

const mapValues = (record, change) => Object.fromEntries(Object.entries(record).map(([name, value]) => [name, change(value)]));

/** Numbers where they are exact, as in the answers of the node. */
function asJson(value) {
  if (typeof value === "bigint") return value <= Number.MAX_SAFE_INTEGER ? Number(value) : value;
  if (typeof value !== "object" || value === null) return value;
  return Array.isArray(value) ? value.map(asJson) : mapValues(value, asJson);
}
