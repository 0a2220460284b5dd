import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "./public/client.js";
import { startServer } from "./server.js";

const PASSWORD = "correct horse battery staple";
const NEW_PASSWORD = "another long password";

const { server, origin } = await startServer({ port: 0 });
server.unref();

/** Returns a client with its own cookies, on a page of `pageOrigin`. */
function newBrowser(pageOrigin = origin) {
  const cookies = new Map();
  return new Client(origin, async (url, options) => {
    const headers = { ...options.headers, Origin: pageOrigin, Cookie: [...cookies.values()].join("; ") };
    const response = await fetch(url, { ...options, headers });

    for (const cookie of response.headers.getSetCookie()) cookies.set(cookie.split("=")[0], cookie.split(";")[0]);
    return response;
  });
}

const ann = newBrowser();
await ann.register("ann", PASSWORD);

test("a stolen or replayed proof is rejected", async () => {
  const answer = await ann.prove("ann", PASSWORD, ["login"]);

  const thief = newBrowser();
  await assert.rejects(thief.call("login", answer), /expired/);
  const { nonce } = await thief.call("challenge", {});
  await assert.rejects(thief.call("login", { ...answer, nonce }), /wrong/);
  assert.equal(await thief.currentUser(), null);

  const results = await Promise.allSettled([ann.call("login", answer), ann.call("login", answer)]);
  assert.deepEqual(results.map(({ status }) => status).sort(), ["fulfilled", "rejected"]);
  assert.equal(await ann.currentUser(), "ann");

  await ann.logOut();
  await assert.rejects(ann.call("login", answer), /was used/);
  assert.equal(await ann.currentUser(), null);
});

test("a challenge in a second tab leaves the first one valid", async () => {
  const answer = await ann.prove("ann", PASSWORD, ["login"]);
  await ann.call("challenge", {});

  await ann.call("login", answer);
  assert.equal(await ann.currentUser(), "ann");
});

test("a browser downloads the proving key only once", async () => {
  const { headers, body } = await fetch(`${origin}/password.zkey`);
  await body.cancel();
  assert.equal(headers.get("Cache-Control"), "no-cache");

  const { status } = await fetch(`${origin}/password.zkey`, { headers: { "If-None-Match": headers.get("ETag") } });
  assert.equal(status, 304);
});

test("a proof authorises only its own action", async () => {
  const answer = await ann.prove("ann", PASSWORD, ["change-password", "1"]);
  await assert.rejects(ann.call("change-password", { ...answer, commitment: "2" }), /wrong/);
});

test("a change invalidates the old password and its sessions", async () => {
  const ben = newBrowser();
  await ben.register("ben", PASSWORD);
  await ben.logIn("ben", PASSWORD);

  await newBrowser().changePassword("ben", PASSWORD, NEW_PASSWORD);
  assert.equal(await ben.currentUser(), null);
  await assert.rejects(ben.logIn("ben", PASSWORD), /wrong/);

  await ben.logIn("ben", NEW_PASSWORD);
  assert.equal(await ben.currentUser(), "ben");
});

test("an account allows ten failed attempts", async () => {
  const attacker = newBrowser();
  await attacker.call("register", { user: "cy", commitment: "1" });

  for (let attempt = 1; attempt <= 11; attempt++) {
    const { nonce } = await attacker.call("challenge", {});
    await assert.rejects(attacker.call("login", { user: "cy", nonce, proof: {} }), attempt <= 10 ? /wrong/ : /Too many/);
  }
});

test("invalid and cross-site requests are rejected", async () => {
  await assert.rejects(ann.call("register", { user: "ann", commitment: "1" }), /taken/);
  await assert.rejects(ann.call("register", { user: ["ann"], commitment: "1" }), /user name has/);
  await assert.rejects(ann.call("register", { user: "di", commitment: "9".repeat(77) }), /field element/);
  await assert.rejects(ann.call("register", { user: "d".repeat(5000) }), /Content-Length/);
  await assert.rejects(newBrowser("https://other.example").logOut(), /Open this site/);
});
