import { Client } from "./client.js";
import { offerReplay, watchedFetch } from "./panel.js";

const client = new Client(location.origin, watchedFetch);
offerReplay(new Client(location.origin));

const element = (id) => document.getElementById(id);
const value = (id) => element(id).value;

onSubmit("register", "Registered. You can log in now.", () => client.register(value("register-user"), confirmed("register-password")));
onSubmit("login", "", () => client.logIn(value("login-user"), value("login-password")));
onSubmit("logout", "Logged out.", () => client.logOut());
onSubmit("change", "Password changed. Log in again.", () =>
  client.changePassword(element("user").textContent, value("old-password"), confirmed("new-password")),
);
await showSession();

function onSubmit(id, success, action) {
  const form = element(id);
  const button = form.querySelector("button");

  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    button.disabled = true;
    showStatus("quiet", "Working…");

    try {
      await action();
      form.reset();
      await showSession();
      showStatus("good", success);
    } catch (error) {
      showStatus("bad", error.message);
    } finally {
      button.disabled = false;
    }
  });
}

function showStatus(style, text) {
  element("status").className = style;
  element("status").textContent = text;
}

function confirmed(id) {
  if (value(id) !== value(`${id}-again`)) throw new Error("The two passwords differ.");
  return value(id);
}

async function showSession() {
  const user = await client.currentUser();
  element("user").textContent = user;
  element("logged-in").hidden = user === null;
  element("logged-out").hidden = user !== null;
}
