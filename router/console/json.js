// JSON whose numbers keep their digits. JavaScript rounds integers above 2^53.

/** A number that is shown and sent as it was written. Arithmetic uses the rounded value. */
class ExactNumber extends Number {
  constructor(digits) {
    super(digits);
    this.digits = digits;
  }

  toString() {
    return this.digits;
  }

  toJSON() {
    return JSON.rawJSON(this.digits);
  }
}

const parseKeeping = (keeps) => (text) => JSON.parse(text, (name, value, {source} = {}) =>
  (typeof value === 'number' && source && keeps(source, value) ? new ExactNumber(source) : value));

/** Parses an answer of the router. Only large integers differ from those of JSON.parse(). */
export const parseAnswer =
  parseKeeping((source, value) => !Number.isSafeInteger(value) && /^-?\d+$/.test(source));

/** Parses a typed value. This also keeps 2.0 from becoming an integer. */
export const parseTyped = parseKeeping((source, value) => source !== String(value));

/** Returns the value of a number input, which may have leading zeros, unlike JSON. */
export const parseNumber = (text) =>
  (/^-?\d+$/.test(text) ? parseTyped(String(BigInt(text))) : Number(text));
