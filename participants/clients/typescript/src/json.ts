// JSON that loses no digits.

export type Json = Record<string, unknown>;

/** Sorts the keys, because an older coordinator compares a repeat's payloads byte by byte. It rejects what JSON.stringify would turn into null or {}. */
export function encode(value: unknown): string {
  if (typeof value === "bigint") {
    return value.toString();
  }
  if (typeof value === "number" && !(Math.abs(value) <= Number.MAX_SAFE_INTEGER)) {
    throw new RangeError(`the number ${value} is not exact; use a bigint or a string`);
  }
  if (value === null || ["string", "number", "boolean"].includes(typeof value)) {
    return JSON.stringify(value);
  }
  if (Array.isArray(value)) {
    return `[${Array.from(value, encode).join(",")}]`;
  }
  if (value instanceof Date) {
    return encode(value.toISOString());
  }
  if (typeof value === "object" && "toJSON" in value && typeof value.toJSON === "function") {
    return encode(value.toJSON());
  }
  const kind = Object.prototype.toString.call(value);
  if (kind !== "[object Object]") {
    throw new TypeError(`${kind} cannot be sent as JSON`);
  }
  const fields = Object.entries(value as Json).filter(([, field]) => field !== undefined).sort(([a], [b]) => (a < b ? -1 : 1));
  return `{${fields.map(([name, field]) => `${encode(name)}:${encode(field)}`).join(",")}}`;
}

/** Returns undefined for anything but a JSON object, such as a proxy's error page. A number that a double would round becomes a string. */
export function decodeObject(text: string): Json | undefined {
  const exact = text.replace(/"(?:[^"\\]|\\.)*"?|-?\d[\d.eE+-]*/g, (token) => (token.startsWith('"') || fitsDouble(token) ? token : `"${token}"`));
  try {
    const value: unknown = JSON.parse(exact);
    return typeof value === "object" && value !== null && !Array.isArray(value) ? (value as Json) : undefined;
  } catch {
    return undefined;
  }
}

function fitsDouble(digits: string): boolean {
  return Math.abs(Number(digits)) <= Number.MAX_SAFE_INTEGER && (digits.length <= 15 || String(Number(digits)) === digits);
}
