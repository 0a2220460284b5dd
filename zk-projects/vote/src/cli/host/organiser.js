// The organiser's page. The password stays in this tab, and is not a cookie: the organiser may also vote in this browser.
import { create, describe, element, follow, handler, listVoters, request, show, vote } from "/common.js";

const PASSWORD = `vote/${vote}/password`;
let state;

async function command(name, value, password = sessionStorage.getItem(PASSWORD)) {
  const headers = { authorization: `Bearer ${encodeURIComponent(password)}` };
  const response = await request(`/organiser/${name}`, { method: "POST", headers, body: JSON.stringify(value) });
  sessionStorage.setItem(PASSWORD, password);
  render(await response.json());
  element("count").focus();
}

function controls(voter) {
  const onclick = handler(() => command("remove", voter));
  const remove = create("button", { className: "link", textContent: "Remove", ariaLabel: `Remove ${voter.name}`, onclick });
  remove.hidden = state.stage !== "registration";
  return [create("code", { textContent: `number ${voter.number}` }), remove];
}

function render(latest) {
  state = latest;
  const [isKnown, isRegistering] = [sessionStorage.getItem(PASSWORD) !== null, state.stage === "registration"];
  element("login").hidden = isKnown;
  element("desk").hidden = !isKnown;
  element("open").hidden = !isRegistering;
  show("stage", isRegistering && !state.expected ? "" : describe(state));
  listVoters(state, controls);
}

element("login").onsubmit = handler(() => command("login", null, element("password").value.trim()));
element("open").onsubmit = handler(() => command("open", state.revision));
follow(render);
