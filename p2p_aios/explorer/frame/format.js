// How values are written. Everything here returns text; nothing from the chain becomes HTML.

const UNITS_PER_AIOS = 10n ** 8n;
const FIXED_ONE = 2 ** 24;
const BYTES = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
const whole = new Intl.NumberFormat("en");

export const count = (value) => whole.format(value);

export const plural = (value, noun) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

/** AIOS from units of 10^-8 in decimal digits, rounded down to so many decimals. */
export function amount(units, decimals = 8) {
  const value = BigInt(units);
  const rest = (value % UNITS_PER_AIOS).toString().padStart(8, "0").slice(0, decimals);
  const shown = rest.replace(/0+$/, "");
  return whole.format(value / UNITS_PER_AIOS) + (shown === "" ? "" : `.${shown}`);
}

/** The ends of an id; the whole is in the element's title. */
export function short(id) {
  const head = id.startsWith("aios1") ? 10 : 8;
  return id.length <= head + 7 ? id : `${id.slice(0, head)}…${id.slice(-4)}`;
}

export const textOfHex = (hex) => new TextDecoder().decode(Uint8Array.from(hex.match(/../g) ?? [], (each) => parseInt(each, 16)));

export function duration(ms) {
  if (ms < 1_000) return `${Math.round(ms)} ms`;
  if (ms < 10_000) return `${(ms / 1_000).toFixed(1)} s`;
  const seconds = Math.round(ms / 1_000);
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7_200) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 172_800) return `${Math.floor(seconds / 3_600)} h`;
  return `${count(Math.floor(seconds / 86_400))} days`;
}

/** In whole seconds, so that a table that changes all the time stays calm. */
export function ago(ms, now) {
  const seconds = Math.floor((now - ms) / 1_000);
  if (seconds < 1) return "now";
  return seconds < 120 ? `${seconds} s ago` : `${duration(now - ms)} ago`;
}

/** An estimated time, so many milliseconds from now. */
export const when = (ms) => (Math.abs(ms) < 1_000 ? "About now" : ms > 0 ? `In about ${duration(ms)}` : `About ${duration(-ms)} ago`);

/** In UTC, so that two people who compare see the same. */
export function moment(ms) {
  const date = new Date(ms);
  // A chain can name a time that no calendar has.
  return Number.isNaN(date.getTime())
    ? `${ms} ms`
    : date.toISOString().replace("T", " ").replace("Z", " UTC");
}

export const percent = (part, of, digits = 1) => (
  of === 0 ? "–" : `${((100 * part) / of).toFixed(digits)} %`
);

/** A figure that the chain counts in millionths. */
export function millionths(units) {
  const decimals = units < 1e9 ? 3 : 0;
  return (units / 1e6).toLocaleString("en", { minimumFractionDigits: decimals, maximumFractionDigits: decimals });
}

/** The same with all its digits, as a limit needs them. */
export const allMillionths = (units) => (units / 1e6).toLocaleString("en", { maximumFractionDigits: 6 });

/** Mean loss of a row. */
export const loss = (score) => score.loss / FIXED_ONE / Math.max(1, score.rows);

export function bytes(size) {
  const step = size < 1_024 ? 0 : Math.min(BYTES.length - 1, Math.floor(Math.log2(size) / 10));
  return step === 0 ? `${size} B` : `${(size / 1_024 ** step).toFixed(1)} ${BYTES[step]}`;
}

/** Sizes of stored files are counted in leaves of 1 KiB. */
export const leaves = (number) => bytes(1_024 * number);

/** "burn_debt" and "RoundOpened" as people write them. */
export function words(name) {
  const spaced = name.replaceAll("_", " ").replace(/(?<=[a-z])(?=[A-Z])/g, " ").toLowerCase().replace(/\b(dao|ai)\b/, (word) => word.toUpperCase());
  return spaced.charAt(0).toUpperCase() + spaced.slice(1);
}
