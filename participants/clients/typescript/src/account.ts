// A sidecar's account: its id and its typed columns.

type IdPart = string | number | bigint;

/** A primary key. A composite one is an array. */
export type AccountId = IdPart | readonly IdPart[];

/** Returns the id of the row with this primary key, as a payload must have it. */
export function accountId(...parts: readonly IdPart[]): string {
  if (!parts.every((part) => typeof part === "string" || typeof part === "bigint" || Number.isSafeInteger(part))) {
    throw new TypeError(`an account's id consists of strings and exact integers, not ${parts.map(String).join(", ")}`);
  }
  const id = parts.length === 1 ? String(parts[0]) : parts.map((part) => String(part).replaceAll("%", "%25").replaceAll(",", "%2C")).join(",");
  if (id === "") {
    throw new RangeError("an account's id must not be empty");
  }
  return id;
}

/** A row as its home region has it. Each method throws TypeError for NULL, which is null in row. */
export class Account {
  constructor(
    readonly id: string,
    readonly row: Readonly<Record<string, unknown>>,
    /** The columns that have several values. */
    readonly unsettled: readonly string[] = [],
    /** A region that may have changes that the row lacks. */
    readonly failedRegion?: string,
  ) {}

  /** Also reads a UUID, a date, or a timestamp with all of its digits. */
  text(column: string): string {
    const value = this.row[column];
    return typeof value === "string" ? value : this.mismatch(column, "a text");
  }

  boolean(column: string): boolean {
    const value = this.row[column];
    return typeof value === "boolean" ? value : this.mismatch(column, "a boolean");
  }

  integer(column: string): bigint {
    const digits = this.decimal(column);
    return /^-?\d+$/.test(digits) ? BigInt(digits) : this.mismatch(column, "an integer");
  }

  /** Returns the exact digits, such as "12.30". */
  decimal(column: string): string {
    const digits = String(this.row[column]);
    return /^-?\d+(\.\d+)?(e[+-]?\d+)?$/i.test(digits) ? digits : this.mismatch(column, "a number");
  }

  /** A Date has only milliseconds. */
  timestamp(column: string): Date {
    const text = this.text(column);
    return /^\d{4}-\d\d-\d\dT/.test(text) ? new Date(text) : this.mismatch(column, "a timestamp");
  }

  private mismatch(column: string, wanted: string): never {
    throw new TypeError(`column ${column} of account ${this.id} is not ${wanted}`);
  }
}
