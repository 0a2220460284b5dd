// The voter's page. It sends two things: a name with a leaf, and later an encrypted ballot. They have no value in common.
import { describe, element, follow, handler, listVoters, request, show, vote } from "/common.js";
import { load, run } from "/prover/index.js";

/** Milliseconds after which a ballot that is not on the chain is sent again. */
const RESEND_AFTER = 5000;

// The secret and the encrypted ballot are stored before anything is sent, so a reload loses nothing. The choice is never stored.
const stored = (name) => JSON.parse(localStorage.getItem(`vote/${vote}/${name}`));
/** Stores the result of `create`, unless this tab or another one has stored a value before. Returns the stored value. */
const storeOnce = (name, create) =>
  navigator.locks.request(name, async () => {
    if (!stored(name)) localStorage.setItem(`vote/${vote}/${name}`, JSON.stringify(await create()));
    return stored(name);
  });

let state;
/** The text for the step that is running, if there is one. */
let activity;
let loading;
let nextSending = 0;

/** Loads the proving key once. After a failure, the next call tries again. */
function prover() {
  const digest = state.key;
  if (!loading) (loading = load(`/${digest}.zkey`, { digest })).catch(() => (loading = undefined));
  return loading;
}

/** Returns what this voter sees: a text, its style, a form, and whether work is going on. */
function view() {
  const [leaf, ballot] = [stored("voter")?.leaf, stored("ballot")];
  const entry = state.voters.find((voter) => voter.leaf === leaf);
  if (activity) return { text: activity, isWorking: true };
  if (!entry && state.stage === "registration") return { form: "register", text: leaf && "You are not on the list of voters." };
  if (!entry) return { text: "You cannot vote here: registration has ended, and this browser is not on the list. If you registered in another browser, vote there. The result will appear on this page." };
  if (ballot) return viewOfBallot(ballot);
  if (state.stage === "voting") return { form: "ballot" };
  if (state.stage === "counting") return { text: "You have not voted in this browser." };
  return { style: "good", text: `You are registered as ${entry.name}, number ${entry.number}. Your ballot will appear here.`, isWorking: state.stage === "opening" };
}

function viewOfBallot({ receipt, fingerprint }) {
  const counted = state.ballots[receipt];
  if (counted === fingerprint) return { style: "good", text: `Your ballot is counted. You cannot vote again. The result will list it as ${receipt}.` };
  if (counted) return { style: "bad", text: "You have already voted. Your first ballot counts, and this one does not." };
  if (state.stage === "counting") return { style: "bad", text: "Your ballot did not reach the chain before the end, so it is not counted." };
  return { text: "Step 3 of 3: sending your ballot. Keep this page open …", isWorking: true };
}

function render() {
  const { text = "", style = "", form, isWorking } = view();
  show("own", text);
  element("own").className = style;
  for (const id of ["register", "ballot"]) element(id).hidden = form !== id;
  element("working").hidden = !isWorking;
  show("stage", describe(state));
  listVoters(state);
}

function setActivity(text) {
  activity = text;
  render();
  element("own").focus();
}

async function register() {
  setActivity("Creating your secret …");
  const { leaf } = await storeOnce("voter", () => run("vote-new-voter"));
  const body = JSON.stringify({ name: element("name").value.normalize().trim().replace(/\s+/g, " "), leaf });
  state = await (await request("/register", { method: "POST", body })).json();
}

async function cast() {
  const choice = element("ballot").elements.choice.value;
  if (stored("ballot")) throw new Error("You have already voted in another tab. Only that ballot counts.");
  await storeOnce("ballot", async () => {
    setActivity("Step 1 of 3: loading the proving key …");
    const paper = await (await request("/paper")).text();
    const { call } = await prover();
    setActivity("Step 2 of 3: encrypting your choice and creating the proof. This takes some seconds …");
    return call("vote-ballot", stored("voter").secret, paper, choice);
  });
  element("ballot").reset();
}

/** Sends the stored ballot while the chain does not have it: also after a lost reply, a restart of the server, or a reorganisation. */
async function deliver() {
  const ballot = stored("ballot");
  if (!ballot) return;
  if (state.stage !== "voting" || state.ballots[ballot.receipt]) return show("problem", "");
  if (performance.now() < nextSending) return;
  nextSending = performance.now() + RESEND_AFTER;
  await request("/ballot", { method: "POST", body: Uint8Array.from(ballot.bytes) }).then(
    () => show("problem", ""),
    ({ message }) => show("problem", `This page will send your ballot again. The last attempt failed: ${message}`),
  );
}

element("register").onsubmit = handler(() => register().finally(setActivity));
element("ballot").onsubmit = handler(() => cast().finally(setActivity).then(deliver));

if (isSecureContext) {
  follow((latest) => {
    // The reply to a registration can overtake an earlier reply.
    if (state && latest.revision < state.revision) return;
    state = latest;
    render();
    // Load the key while the voter waits or chooses.
    if (state.key && stored("voter") && !stored("ballot")) prover();
    return deliver();
  });
} else {
  show("problem", "This page needs HTTPS. Ask the organiser for a link that begins with https://.");
}
