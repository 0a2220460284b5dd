// Converts the caller's numbers. The errors contain no value, because it may be secret.

const isList = (value) => Array.isArray(value) || ArrayBuffer.isView(value);
const isBus = (value) => typeof value === "object" && value !== null && !isList(value);

/** Returns a map from the name of each input signal to its values. The field of a bus is named like `points[1].x`. */
export function readSignals(input) {
  if (!isBus(input)) throw new Error("the input must be an object with a value for each input signal");
  const signals = new Map();

  /** Adds a value to `signal`. `path` is the same name with the value's indexes. */
  function add(signal, path, value) {
    if (isBus(value)) {
      for (const [field, item] of Object.entries(value)) add(`${path}.${field}`, `${path}.${field}`, item);
    } else if (isList(value)) {
      for (const [index, item] of value.entries()) add(signal, `${path}[${index}]`, item);
    } else {
      const number = toInteger(value);
      if (number === undefined) throw new Error(`the input "${path}" is not an integer. Pass a number above 2^53 as a BigInt or a string`);
      if (!signals.has(signal)) signals.set(signal, []);
      signals.get(signal).push(number);
    }
  }

  for (const [name, value] of Object.entries(input)) add(name, name, value);
  return signals;
}

/** Returns a BigInt, or `undefined` if the value is not an integer, or JavaScript may have rounded it. */
export function toInteger(value) {
  if (typeof value === "bigint" || typeof value === "boolean" || Number.isSafeInteger(value)) return BigInt(value);
  if (typeof value !== "string") return undefined;

  const [, sign, digits] = /^([-+]?)(\d+|0x[\da-f]+|0o[0-7]+|0b[01]+)$/i.exec(value.trim()) ?? [];
  if (digits === undefined) return undefined;
  return sign === "-" ? -BigInt(digits) : BigInt(digits);
}
