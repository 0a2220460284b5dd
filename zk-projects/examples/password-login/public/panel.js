// The panel that shows the server's side of the protocol. A real site leaves this file out.

const element = (id) => document.getElementById(id);
const milliseconds = (duration) => `${Math.round(duration).toLocaleString("en")} ms`;

/** The last request with a proof that the server has accepted. */
let accepted;
let challengeTime;

/** A `fetch` that shows the requests and replies of the protocol. */
export async function watchedFetch(url, options) {
  const name = url.split("/").at(-1);
  const began = performance.now();
  const response = await fetch(url, options);
  const reply = await response.clone().json();
  const request = JSON.parse(options.body ?? "{}");

  if (name === "challenge") challengeTime = performance.now();
  if (reply.commitment) showStored(reply);
  if (request.proof) {
    showReceived(request, reply, { proving: began - challengeTime, verifying: performance.now() - began });
    accepted = response.ok ? { name, request } : undefined;
    element("replay").disabled = !response.ok;
  }
  return response;
}

function showStored({ user, commitment }) {
  element("stored-user").textContent = user;
  element("stored-commitment").textContent = commitment;
  reveal("stored");
}

function showReceived({ nonce, proof }, { error }, { proving, verifying }) {
  const abbreviate = ([x]) => `${[x].flat()[0].slice(0, 16)}…`;
  element("nonce").textContent = nonce;
  element("proof").textContent = `A = ${abbreviate(proof.pi_a)}\nB = ${abbreviate(proof.pi_b)}\nC = ${abbreviate(proof.pi_c)}`;
  element("times").textContent = `${milliseconds(proving)} to hash and prove, ${milliseconds(verifying)} to verify`;
  showVerdict("verdict", error);

  reveal("received");
  element("replayed").hidden = true;
}

function showVerdict(id, error) {
  element(id).className = error ? "bad" : "good";
  element(id).textContent = error ? `Rejected: ${error}` : "Accepted: the sender knows the password.";
}

/** Replaces a section's placeholder with its content. */
function reveal(id) {
  element(id).hidden = false;
  element(`${id}-empty`).hidden = true;
}

/** Lets the button replay the last proof as an eavesdropper would. `client` must not use `watchedFetch`. */
export function offerReplay(client) {
  element("replay").addEventListener("click", async () => {
    // The second attempt counts towards the account's limit, so offer each proof only once.
    element("replay").disabled = true;
    const { name, request } = accepted;
    const errorOf = (attempt) => attempt.then(() => undefined, (error) => error.message);

    showVerdict("same-challenge", await errorOf(client.call(name, request)));
    const renewed = client.call("challenge", {}).then(({ nonce }) => client.call(name, { ...request, nonce }));
    showVerdict("new-challenge", await errorOf(renewed));
    element("replayed").hidden = false;
  });
}
