// The rules for user names. The client and the server share them, because a name is a part of its commitment.
import { Rejection } from "./rejection.js";

/** The length of the longest e-mail address. */
const MAX_LENGTH = 254;

/** Unicode's default ignorable characters, and three blank characters that it classifies as letters or marks. */
const INVISIBLE = /[\u{16fe4}\u{13441}\u{13442}\p{Default_Ignorable_Code_Point}]/gu;

/** The invisible characters that select the shape of a letter, as the zero-width non-joiner does in Persian. */
const SHAPING = /[\p{Join_Control}\p{Variation_Selector}]/u;

/** Letters, marks, digits, punctuation and printable ASCII. A mark needs a character before it. */
const ALLOWED = /^(?!\p{M})[\p{L}\p{M}\p{N}\p{P} -~]+$/u;

/**
 * Returns the `name` to display, and the `id` of its account, which is the same for all spellings of the name.
 * @param {unknown} typed
 * @returns {{ name: string, id: string }}
 */
export function parseName(typed) {
  const text = typeof typed === "string" ? typed : "";
  const name = collapseSpaces(text.replace(INVISIBLE, (character) => (SHAPING.test(character) ? character : ""))).normalize("NFC");
  const id = fold(name);

  if (!ALLOWED.test(id) || [...name].length > MAX_LENGTH) {
    throw new Rejection(400, `A user name has 1 to ${MAX_LENGTH} letters, digits, spaces or punctuation marks.`);
  }
  return { name, id };
}

/**
 * Approximates Unicode's NFKC_Casefold, which JavaScript lacks. A change here locks out the users whose `id` it changes.
 * @param {string} name
 * @returns {string}
 */
function fold(name) {
  // The round trip through upper case also maps ß to ss, and ı to i.
  const caseless = name.replace(INVISIBLE, "").normalize("NFKD").toLowerCase().toUpperCase().toLowerCase();

  // The lower case of İ has an invisible second dot, and phones type ’ for an apostrophe.
  return collapseSpaces(caseless.replace(/i\u0307+/g, "i").replaceAll("’", "'")).normalize("NFC");
}

/**
 * @param {string} text
 * @returns {string}
 */
function collapseSpaces(text) {
  return text.replace(/\p{Zs}+/gu, " ").trim();
}
