// Holds votes with `zk-prove vote serve`. Each person has a browser context, which shares no storage with the others.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { checkLook, kill, place, run, serve } from "./support.mjs";

const SERVE = "vote serve --question Lunch? --option pizza --option soup --option <salad>";
const click = (page, name) => page.getByRole("button", { name }).click();
const sees = (page, text) => page.getByText(text).waitFor();
const stored = (page, name) => page.evaluate((name) => JSON.parse(Object.entries(localStorage).find(([key]) => key.endsWith(name))[1]), name);

export async function register(page, name, answer = "You are registered") {
  await page.getByLabel("Your name").fill(name);
  await click(page, "Register");
  await sees(page, answer);
}

async function cast(page, option, answer = "Your ballot is counted") {
  await page.getByLabel(option).check();
  await click(page, "Cast my ballot");
  await sees(page, answer);
}

export async function logIn(page, url, vote = "vote") {
  await page.goto(`${url}/organiser`);
  await page.getByLabel("Password").fill(readFileSync(join(place, `zk-profile/vote-host/${vote}/password`), "utf8").trim());
  await click(page, "Log in");
}

async function rpc(method, ...params) {
  const body = JSON.stringify({ jsonrpc: "2.0", id: 1, method, params });
  const reply = await (await fetch(process.env.ETH_RPC_URL, { method: "POST", headers: { "content-type": "application/json" }, body })).json();
  assert.equal(reply.error, undefined);
  return reply.result;
}

/** Checks that no request has the voter's secret, and that none has both something of the registration and of the ballot. */
async function checkRequests(page, requests) {
  const [{ secret, leaf }, { bytes }] = [await stored(page, "/voter"), await stored(page, "/ballot")];
  const forms = (number) => [number.toString(), number.toString(16)];
  const withAny = (texts) => requests.filter((request) => {
    const body = request.postDataBuffer() ?? Buffer.of();
    const all = [request.url(), JSON.stringify(request.headers()), body.toString(), body.toString("hex")].join();
    return texts.some((text) => all.includes(text));
  });
  const paths = (texts) => [...new Set(withAny(texts).map((request) => new URL(request.url()).pathname))];
  assert.deepEqual(paths(forms(BigInt(`0x${secret.slice(-72, -8)}`))), [], "the secret has left the page");
  assert.deepEqual(paths(forms(BigInt(leaf))), ["/register"]);
  const nullifier = Buffer.from(bytes.slice(9 * 32, 10 * 32)).toString("hex");
  assert.deepEqual(paths([...forms(BigInt(`0x${nullifier}`)), nullifier.slice(-16)]), ["/ballot"]);
  assert.deepEqual(await page.context().cookies(), []);
}

/** Three voters on an anvil that mines at once, with a second ballot, two kills of the server and a reorganisation. */
export async function voteOnNode(newPage) {
  const { HOME, ETH_RPC_URL, ETH_PASSWORD } = process.env;
  const [command, variables] = [`${SERVE} --account olga --broadcast`, { HOME, ETH_RPC_URL, ETH_PASSWORD }];
  const url = await serve(command, { variables });
  const restart = () => serve(command, { variables, port: new URL(url).port });
  const requests = [];
  const visit = async (options) => {
    const page = await newPage({ viewport: { width: 375, height: 700 }, ...options });
    page.context().on("request", (request) => requests.push(request));
    await page.goto(url);
    return page;
  };
  const [ann, ben, cy, eve] = [await visit(), await visit(), await visit(), await visit()];
  await register(ann, "Ann");
  await register(eve, "ANN", "already registered");
  await register(eve, "A\u200bnn", "visible characters");
  await register(eve, "<i>Eve</i>");
  await kill(url);
  await sees(ann, "does not answer");
  await restart();
  await ann.reload();
  await sees(ann, "You are registered as Ann, number 1.");
  await register(ben, "Ben");
  await register(cy, "Cy");

  const post = (path, body) => eve.evaluate(async ([path, body]) => (await fetch(path, { method: "POST", body, headers: { authorization: "Bearer guess" } })).text(), [path, body]);
  assert.match(await post("/organiser/open", "1"), /password is wrong/);
  const { voters } = JSON.parse(await post("/register", '{"name":"Impostor","leaf":"7","number":1}'));
  assert.equal(new Set(voters.map(({ number }) => number)).size, 5);
  const olga = await newPage();
  await logIn(olga, url);
  await click(olga, "Remove Impostor");
  await sees(olga, "Voters (4)");
  await click(olga, "Remove <i>Eve</i>");
  await sees(eve, "You are not on the list");
  await checkLook(olga, "organiser");
  await click(olga, "Open the vote");
  await sees(eve, "You cannot vote here");
  assert.match(await post("/register", '{"name":"Eve","leaf":"5"}'), /has ended/);

  // Ann copies her secret to another browser. There she also sends the ballot that the page refuses to send.
  const copy = await visit({ storageState: await ann.context().storageState() });
  await cast(ann, "pizza");
  await cast(copy, "soup", "You have already voted");
  assert.match(await post("/ballot", Uint8Array.from((await stored(copy, "/ballot")).bytes)), /AlreadyVoted|already/);
  await copy.close();

  // Ben's ballot outlasts a failed request, a reload and a restart. Meanwhile the chain loses Ann's.
  await ben.route("**/ballot", (route) => route.abort());
  await cast(ben, "<salad>", "will send your ballot again");
  await ben.goto("about:blank");
  await ben.unrouteAll();
  await kill(url);
  await rpc("anvil_reorg", 1, []);
  await restart();
  await ben.goto(url);
  await sees(ben, "2 of 3 have voted");
  await cast(cy, "pizza");

  await sees(cy, "The vote has ended");
  await rpc("evm_setIntervalMining", 1);
  for (const page of [ann, ben, cy]) {
    await sees(page, "is part of this result");
    await checkRequests(page, requests);
  }
  await click(eve, "Verify");
  await sees(eve, "add up to: pizza 2, soup 0, <salad> 1");
}

/** A vote on the built-in chain that opens by itself, and whose key the organiser does not have. */
export async function voteWithTrustee(newPage) {
  writeFileSync(join(place, "trustees"), run("vote new-trustee --trustee tia"));
  const url = await serve(`${SERVE} --voters 1 --trustee-list trustees`);
  const page = await newPage();
  await page.goto(url);
  await page.getByText("Who can see my choice?").click();
  await sees(page, "0 of 1 have registered");
  await checkLook(page, "registration");
  const deployed = page.waitForResponse(/zkey$/);
  await register(page, "W".repeat(60));
  await page.getByText("Voters (1)").click();
  await checkLook(page, "registered");
  await deployed;
  run("vote join --trustee tia");
  await page.getByLabel("soup").check();
  await checkLook(page, "ballot");
  await cast(page, "soup");
  run("vote tally --trustee tia");
  await sees(page, "is part of this result");
  writeFileSync(join(place, "voters"), await (await page.goto(`${url}/voters.txt`)).text());
  assert.deepEqual(JSON.parse(run("vote audit --voter-list voters --json")).counts, [0, 1, 0]);
  await kill(url);
  assert.throws(() => run(`${SERVE} --option rice`), /already has a vote with other arguments/);
}
