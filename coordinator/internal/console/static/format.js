// Formats numbers, amounts and times in the browser's locale and time zone.
import { h } from "./dom.js";

/** @param {number} n */
export const number = (n) => n.toLocaleString(undefined, { maximumFractionDigits: Math.abs(n) < 10 ? 1 : 0 });

/** @param {number} share */
export const percent = (share) => share.toLocaleString(undefined, { style: "percent", maximumFractionDigits: 1 });

/**
 * @param {number} n
 * @param {string} noun
 */
export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? "" : "s"}`;

/** @param {string} text */
export const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** @param {number} ms */
export function duration(ms) {
  if (ms < 1000) return `${number(ms)} ms`;
  if (ms < 120_000) return `${number(ms / 1000)} s`;
  if (ms < 7_200_000) return `${number(Math.round(ms / 60_000))} min`;
  if (ms < 172_800_000) return `${number(ms / 3_600_000)} h`;
  return `${number(ms / 86_400_000)} days`;
}

/**
 * @param {number} minor The amount in minor units.
 * @param {string} currency
 */
export function amount(minor, currency) {
  if (!Intl.supportedValuesOf("currency").includes(currency)) return `${minor.toLocaleString()} ${currency || "units"}`;
  const format = new Intl.NumberFormat(undefined, { style: "currency", currency, currencyDisplay: "code" });
  return format.format(minor / 10 ** (format.resolvedOptions().maximumFractionDigits ?? 2));
}

/** @param {{account: string, amount: number, currency: string, debit: boolean}} leg */
export const posting = (leg) => `${leg.account} ${leg.debit ? "−" : "+"}${amount(leg.amount, leg.currency)}`;

/**
 * A point in time. The tooltip has it in UTC.
 * @param {number | string | undefined} at Unix milliseconds or RFC 3339.
 * @param {Intl.DateTimeFormatOptions} style
 */
export function time(at, style = { dateStyle: "medium", timeStyle: "medium" }) {
  if (!at) return "–";
  const date = new Date(at);
  return h("time", { datetime: date.toISOString(), title: date.toISOString() }, date.toLocaleString(undefined, style));
}

/** @param {number} at */
export const ago = (at) => (Date.now() - at < 1000 ? "just now" : `${duration(Math.round((Date.now() - at) / 1000) * 1000)} ago`);

/** @param {number[]} slots Ascending. */
export function slotList(slots) {
  if (slots.length > 12) return count(slots.length, "slot");
  return `slot${slots.length === 1 ? "" : "s"} ${slots.join(", ")}`;
}
