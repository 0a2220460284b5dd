// The hash function Poseidon (https://eprint.iacr.org/2019/458), with the parameters of circomlib.

const R = 21888242871839275222246405745257275088548364400416034343698204186575808495617n;
const FULL_ROUNDS = 8;
// By the number of inputs.
const PARTIAL_ROUNDS = { 1: 56, 2: 57 };
const CONSTANTS = { 1: generateConstants(1), 2: generateConstants(2) };

/** Returns the hash of one or two numbers. */
export function poseidon(...inputs) {
  const { rounds, matrix } = CONSTANTS[inputs.length];

  let state = [0n, ...inputs];
  for (const [round, constants] of rounds.entries()) {
    const isFull = round < FULL_ROUNDS / 2 || round >= rounds.length - FULL_ROUNDS / 2;
    state = state.map((number, i) => number + constants[i]);
    state = state.map((number, i) => (isFull || i === 0 ? power(number, 5n) : number));
    state = matrix.map((row) => row.reduce((sum, factor, i) => sum + factor * state[i], 0n) % R);
  }
  return state[0];
}

function generateConstants(inputs) {
  const width = inputs + 1;
  const next = shiftRegister(width, PARTIAL_ROUNDS[inputs]);
  const nextBelowR = () => {
    const number = next();
    return number < R ? number : nextBelowR();
  };
  const rounds = repeat(FULL_ROUNDS + PARTIAL_ROUNDS[inputs], () => repeat(width, nextBelowR));

  // The entries of the matrix are 1 / (x + y).
  const xs = repeat(width, next);
  const ys = repeat(width, next);
  return { rounds, matrix: xs.map((x) => ys.map((y) => power(x + y, R - 2n))) };
}

/** Returns the paper's generator of numbers with 254 bits (supplementary material F). */
function shiftRegister(width, partialRounds) {
  // Each pair is a parameter and its number of bits.
  const seed = [[1, 2], [0, 4], [254, 12], [width, 12], [FULL_ROUNDS, 10], [partialRounds, 10]];
  const digits = seed.map(([value, length]) => value.toString(2).padStart(length, "0")).join("");
  const bits = Array.from(digits.padEnd(80, "1"), Number);

  const step = () => {
    bits.push(bits[0] ^ bits[13] ^ bits[23] ^ bits[38] ^ bits[51] ^ bits[62]);
    bits.shift();
    return bits.at(-1);
  };
  repeat(160, step);

  const nextBit = () => {
    const [keep, bit] = [step(), step()];
    return keep ? bit : nextBit();
  };
  return () => BigInt("0b" + repeat(254, nextBit).join(""));
}

function power(base, exponent) {
  if (exponent === 0n) return 1n;
  const half = power(base, exponent / 2n);
  return (half * half * (exponent % 2n ? base : 1n)) % R;
}

function repeat(length, create) {
  return Array.from({ length }, create);
}
