// Users, challenges and sessions, in memory. This file has the whole login protocol, and no HTTP.
import { randomBytes } from "node:crypto";
import { groth16 } from "keyproof-prover";
import { FIELD_ORDER, contextOf } from "./public/context.js";

const MINUTE_MS = 60_000;
export const CHALLENGE_MS = 2 * MINUTE_MS;
const SESSION_MS = 60 * MINUTE_MS;

/** An account allows this many failed attempts within the window, which limits online guessing. */
const MAX_FAILURES = 10;
const FAILURE_WINDOW_MS = 15 * MINUTE_MS;

/** An error whose message the client may see. */
export class Rejection extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

export class Accounts {
  #origin;
  #verificationKey;
  #users = new Map();
  #challenges = new Map();
  #sessions = new Map();

  constructor(origin, verificationKey) {
    this.#origin = origin;
    this.#verificationKey = verificationKey;
  }

  /** Returns all that the server stores about the password. */
  register({ user, commitment }) {
    if (!matches(user, /^[a-z0-9_]{1,32}$/)) throw new Rejection(400, "A user name has 1 to 32 lower-case letters, digits or underscores.");
    checkCommitment(commitment);

    if (this.#users.has(user)) throw new Rejection(409, "This user name is taken.");
    this.#users.set(user, { commitment, version: 0, failures: [] });
    return { user, commitment };
  }

  /** Returns a nonce for one proof, and the secret token that must accompany this proof. */
  newChallenge() {
    const nonce = randomToken();
    return { nonce, token: storeTemporarily(this.#challenges, nonce, CHALLENGE_MS) };
  }

  /** Returns the `token` of a new session, and the `stored` record. The user has just proved that they know it. */
  logIn(challengeToken, { user, proof }) {
    return this.#authenticate(challengeToken, { user, proof, action: ["login"] }, ({ commitment, version }) => {
      const token = storeTemporarily(this.#sessions, { user, version }, SESSION_MS);
      return { token, stored: { user, commitment } };
    });
  }

  /** Replaces the commitment, and ends all sessions of the user. The proof is for the old password. */
  changePassword(challengeToken, { user, proof, commitment }) {
    checkCommitment(commitment);

    return this.#authenticate(challengeToken, { user, proof, action: ["change-password", commitment] }, (account) => {
      account.commitment = commitment;
      account.version += 1;
      return { user, commitment };
    });
  }

  /** Returns the name of the session's user, or null. */
  userOf(sessionToken) {
    const session = this.#sessions.get(sessionToken);
    return session && session.version === this.#users.get(session.user).version ? session.user : null;
  }

  logOut(sessionToken) {
    this.#sessions.delete(sessionToken);
  }

  /** Verifies a proof, and calls `perform` with the account before another request can change it. */
  async #authenticate(challengeToken, { user, proof, action }, perform) {
    // Consume the challenge before the first `await`, or concurrent requests could share it.
    const nonce = this.#challenges.get(challengeToken);
    if (!this.#challenges.delete(challengeToken)) throw new Rejection(401, "The challenge has expired or was used. Try again.");

    const wrong = new Rejection(401, "The user name or the password is wrong.");
    const account = this.#users.get(user);
    if (!account) throw wrong;

    // For the same reason, an attempt counts as a failure until it succeeds.
    const attempt = { time: Date.now() };
    account.failures = account.failures.filter(({ time }) => attempt.time - time < FAILURE_WINDOW_MS);
    if (account.failures.length >= MAX_FAILURES) throw new Rejection(429, "Too many failed attempts. Try again later.");
    account.failures.push(attempt);

    // Never take public signals from the client, who could prove knowledge of any password of their own.
    const { commitment, version } = account;
    const publicSignals = [commitment, await contextOf({ origin: this.#origin, user, nonce, action })];

    // `verify` throws if the proof is malformed. The password may change while it runs.
    const isValid = await groth16.verify(this.#verificationKey, publicSignals, proof).catch(() => false);
    if (!isValid || account.version !== version) throw wrong;

    account.failures = account.failures.filter((failure) => failure !== attempt);
    return perform(account);
  }
}

function checkCommitment(commitment) {
  const isValid = matches(commitment, /^[1-9]\d{0,76}$/) && BigInt(commitment) < FIELD_ORDER;
  if (!isValid) throw new Rejection(400, "The commitment must be a field element in decimal digits.");
}

/** Stores a value under a new random token, and returns the token. */
function storeTemporarily(map, value, lifetimeMs) {
  const token = randomToken();
  map.set(token, value);
  setTimeout(() => map.delete(token), lifetimeMs).unref();
  return token;
}

const matches = (value, pattern) => typeof value === "string" && pattern.test(value);
const randomToken = () => randomBytes(32).toString("hex");
