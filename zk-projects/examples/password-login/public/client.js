// The user's side of the protocol, for browsers and Node.js. With a bundler, import from "keyproof-prover".
import { password as prover } from "../node_modules/keyproof-prover/dist/index.js";
import { contextOf } from "./context.js";

/** Only the client can check this, because the server never sees a password. */
const MIN_PASSWORD_LENGTH = 15;

export class Client {
  #origin;
  #fetch;

  /** Outside a browser, `send` must be a `fetch` that keeps cookies and sets the Origin header. */
  constructor(origin, send = fetch.bind(globalThis)) {
    this.#origin = origin;
    this.#fetch = send;
  }

  async register(user, password) {
    await this.call("register", { user, commitment: await this.#commit(user, password) });
  }

  async logIn(user, password) {
    await this.call("login", await this.prove(user, password, ["login"]));
  }

  async changePassword(user, oldPassword, newPassword) {
    const commitment = await this.#commit(user, newPassword);
    const answer = await this.prove(user, oldPassword, ["change-password", commitment]);
    await this.call("change-password", { ...answer, commitment });
  }

  async logOut() {
    await this.call("logout", {});
  }

  /** Returns the name of the user who is logged in, or null. */
  async currentUser() {
    return (await this.call("me")).user;
  }

  /** Asks for a challenge, and returns the answer that authorises `action`. */
  async prove(user, password, action) {
    const { nonce } = await this.call("challenge", {});
    const context = await contextOf({ origin: this.#origin, user, nonce, action });

    const { proof } = await prover.prove({ ...this.#credentials(user, password), context }, `${this.#origin}/password.zkey`);
    return { user, nonce, proof };
  }

  /** Sends a POST request if there is a body, and otherwise a GET request. */
  async call(name, body) {
    const options = body ? { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) } : {};
    const response = await this.#fetch(`${this.#origin}/api/${name}`, options);

    const result = await response.json();
    if (!response.ok) throw new Error(result.error);
    return result;
  }

  #commit(user, password) {
    if ([...password].length < MIN_PASSWORD_LENGTH) throw new Error(`A password needs at least ${MIN_PASSWORD_LENGTH} characters.`);
    return prover.commitment(this.#credentials(user, password));
  }

  #credentials(user, password) {
    // Keyboards differ in how they encode accented letters.
    return { service: this.#origin, user, password: password.normalize("NFC"), key: null };
  }
}
