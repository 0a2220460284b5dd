"use strict";

/** The run, as `viewer/mod.rs` describes it. */
const run = JSON.parse(document.getElementById("run").textContent);
const { steps, requests } = run;

/** The scale of the request bars. */
const PIXELS_PER_MS = 1.1;
/** The time between two ends of red bars takes at most this many pixels, so that all of them are in view. */
const MAX_GAP_PIXELS = 110;
/** Where time is compressed, a shorter bar has no room for its label. */
const LABEL_PIXELS = 60;
/** The width of the clients' names before the bars, in pixels. */
const BARS_LEFT = 64;
/** The logs show at most this many of the highest indexes. */
const MAX_COLUMNS = 300;
/** A command is cut off after this many characters. The tooltip has all of it. */
const COMMAND_LENGTH = 14;

const nodes = [...new Set(steps.flatMap((step) => [step.from, step.node]))].filter(Boolean).sort();
const states = statesAfterEachStep();
const marked = steps.flatMap((step, position) => (step.isMarked ? [position] : []));

/** The position of the current step in `steps`. */
let current = 0;
/** The positions of the steps that pass the filters, each with its row in the list of events. */
let rows = new Map();

const byId = (id) => document.getElementById(id);

/** Creates an element. Texts become text nodes, so the learner's output is never parsed as HTML. */
function element(tag, { style = {}, ...properties }, ...children) {
  const created = Object.assign(document.createElement(tag), properties);
  for (const [name, value] of Object.entries(style)) created.style.setProperty(name, value);
  created.append(...children);
  return created;
}

/** Returns the names whose conditions hold, for `className`. */
function classes(conditions) {
  return Object.keys(conditions).filter((name) => conditions[name]).join(" ");
}

/** Returns the hue of a term or a group. Red is reserved for the violation. */
function hue(number) {
  const HUES = [180, 215, 125, 48, 275, 85];
  return HUES[number % HUES.length];
}

/** Returns the servers and the network after each step. A step only has what it changes. */
function statesAfterEachStep() {
  let servers = new Map();
  let network = { groups: [], isUnreliable: false };

  return steps.map((step) => {
    if (step.server) servers = new Map(servers).set(step.server.id, step.server);
    network = step.network ?? network;
    return { servers, network };
  });
}

/** Unhides the reply after which a leader sends another `prevLogIndex`: its effect shows only then. */
function explainReplies() {
  const latestReplies = new Map();
  for (const [position, step] of steps.entries()) {
    if (step.event.startsWith("AppendEntriesReply")) latestReplies.set(`${step.node} ${step.from}`, step);

    const before = states[position - 1]?.servers.get(step.server?.id)?.assumed ?? {};
    for (const [follower, index] of Object.entries(step.server?.assumed ?? {})) {
      const link = `${step.node} server ${follower}`;
      const reply = latestReplies.get(link);
      if (before[follower] === index) continue;
      latestReplies.delete(link);
      if (!reply || before[follower] === undefined) continue;

      reply.isRoutine = false;
      reply.effects = [reply.effects, `then assumes that server ${follower} has the entries up to ${index}`].filter(Boolean).join("; ");
    }
  }
}

function entryAt(position, id, index) {
  return states[position]?.servers.get(id)?.log.find((entry) => entry.index === index);
}

function isSameEntry(one, other) {
  return one?.term === other?.term && one?.command === other?.command;
}

// The servers

function drawServers() {
  const { servers, network } = states[current];
  const all = [...servers.values()].sort((one, other) => one.id - other.id);
  const correct = current === steps.length - 1 ? run.correct : null;
  const drawn = correct ? [...all, correct] : all;
  const known = new Set(drawn.flatMap((server) => server.log.map((entry) => entry.index)));
  for (const server of drawn) if (server.snapshot) known.add(server.snapshot);
  const indexes = [...known].sort((one, other) => one - other).slice(-MAX_COLUMNS);

  const headings = indexes.map((index) => element("th", { className: columnClass(index) }, index));
  const corner = element("th", {}, indexes.length ? "log index" : "no log entries");
  const body = drawn.map((server) => {
    const cells = indexes.map((index) => entryCell(server, index));
    const className = server === correct ? "correct" : classes({ active: steps[current].node === `server ${server.id}` });
    return element("tr", { className }, serverHeading(server, network), ...cells, element("td", {}));
  });
  keepFocusIn(byId("logs"));
  byId("servers").replaceChildren(
    element("thead", {}, element("tr", {}, corner, ...headings, element("td", {}))),
    element("tbody", {}, ...body),
  );
  for (const row of body) setTabStop(row, ".changed, .disputed .entry");

  const faults = [];
  if (network.groups.length) faults.push(`partition: ${network.groups.map((group) => group.join(" ")).join(" | ")}`);
  if (network.isUnreliable) faults.push("unreliable network");
  byId("network").textContent = faults.join(", ");

  // An isolated leader can have the longest log, which says nothing about this event.
  const logs = byId("logs");
  const last = (selector) => [...logs.querySelectorAll(selector)].at(-1);
  const focus = logs.querySelector(".changed") ?? logs.querySelector(".disputed") ?? last(".correct .entry") ?? last(".active .committed");
  logs.scrollLeft = focus ? focus.closest("td, th").offsetLeft - logs.clientWidth * 0.7 : logs.scrollWidth;
}

function columnClass(index) {
  return classes({ disputed: index === run.disputedIndex });
}

function serverHeading(server, network) {
  const details = element("small", {}, `term ${server.term}`);
  if (server.votes.length) details.append(`, voted for ${server.votes.join(" and ")}`);

  const heading = element("th", { scope: "row" }, element("b", {}, server === run.correct ? "correct: " : `S${server.id} `));
  heading.append(element("span", { className: `role ${server.role}` }, server.role), " ");

  const group = network.groups.findIndex((members) => members.includes(server.id));
  if (group >= 0) {
    const title = `reaches only the servers ${network.groups[group].join(", ")}`;
    heading.append(element("span", { className: "group", title, style: { "--hue": hue(group) } }, "ABCDEF"[group]));
  }

  heading.append(details);
  const assumed = Object.entries(server.assumed).map(([follower, index]) => `S${follower}:${index}`);
  if (assumed.length) heading.append(element("small", { className: "assumed" }, `assumes ${assumed.join(" ")}`));
  return heading;
}

function entryCell(server, index) {
  const entry = server.log.find((entry) => entry.index === index);
  if (index <= server.snapshot) {
    const title = `in the snapshot up to entry ${server.snapshot}`;
    return element("td", { className: "compacted", title }, index === server.snapshot ? `snapshot, term ${server.snapshotTerm ?? "?"}` : "");
  }
  if (!entry) return element("td", { className: columnClass(index) });

  const changed = server !== run.correct && !isSameEntry(entry, entryAt(current - 1, server.id, index));
  const button = element(
    "button",
    {
      className: classes({ entry: true, committed: index <= server.committed, changed }),
      title: `entry ${index}, term ${entry.term ?? "unknown"}: ${entry.command ?? "unknown command"}`,
      style: { "--hue": hue(entry.term ?? 0) },
      onclick: () => goToOrigin(server.id, entry),
    },
    element("b", {}, entry.term ?? "?"),
    shortCommand(entry.command),
  );
  return element("td", { className: columnClass(index) }, button);
}

function shortCommand(command) {
  if (command === null) return "?";
  if (command === "null") return "no-op";

  // A request of a client is stored in a format of the learner's choice.
  const request = command.match(/"(get|put|increment)",\s*"(\w+)"(?:,\s*(\d+))?/);
  if (request) {
    const operation = request.slice(1).join(" ").replace("increment", "incr").trim();
    const clientAndNumber = command.replace(request[0], "").match(/\d+/g) ?? [];
    return `${operation} #${clientAndNumber.slice(0, 2).join(".")}`;
  }
  return command.replace(/^"|\.*"$/g, "").slice(0, COMMAND_LENGTH);
}

/** Goes back to the step at which `entry` entered the log of server `id`. */
function goToOrigin(id, entry) {
  let position = current;
  while (position > 0 && isSameEntry(entry, entryAt(position - 1, id, entry.index))) position -= 1;
  goTo(position);
}

// The requests

/** The long intervals between two ends of red bars, each with the share of its time that is left out. */
const shortenedGaps = (() => {
  const ends = requests.filter((request) => request.isMarked).flatMap(({ sentMs, repliedMs }) => [sentMs, repliedMs ?? sentMs]);
  ends.sort((one, other) => one - other);

  const gaps = ends.slice(1).map((endMs, index) => ({ startMs: ends[index], lengthMs: endMs - ends[index] }));
  return gaps.map((gap) => ({ ...gap, omitted: 1 - MAX_GAP_PIXELS / (gap.lengthMs * PIXELS_PER_MS) })).filter((gap) => gap.omitted > 0);
})();

function barOffset(ms) {
  const omittedMs = ({ startMs, lengthMs, omitted }) => omitted * Math.min(Math.max(ms - startMs, 0), lengthMs);
  return BARS_LEFT + shortenedGaps.reduce((shown, gap) => shown - omittedMs(gap), ms) * PIXELS_PER_MS;
}

function drawRequests() {
  const endMs = Math.max(steps.at(-1).ms, ...requests.map((request) => request.repliedMs ?? 0));
  const clients = [...new Set(requests.map((request) => request.client))].sort();

  for (const client of clients) {
    const bars = requests.filter((request) => request.client === client).map((request) => bar(request, endMs));
    const style = { width: `${barOffset(endMs) + 40}px` };
    byId("bars").append(element("div", { style }, element("b", {}, `client ${client}`), ...bars, element("i", { className: "now" })));
  }
  for (const row of byId("bars").children) setTabStop(row, ".marked");
  byId("shortened").hidden = !shortenedGaps.length;
  byId("conflict").hidden = !requests.some((request) => request.isMarked);
}

function bar(request, endMs) {
  const { label, sentMs, repliedMs, isMarked } = request;
  const lastMs = repliedMs ?? endMs;
  const width = barOffset(lastMs) - barOffset(sentMs);
  const isInGap = shortenedGaps.some(({ startMs, lengthMs }) => startMs < lastMs && lastMs < startMs + lengthMs);
  const isSqueezed = !isMarked && isInGap && width < LABEL_PIXELS;

  return element(
    "button",
    {
      className: classes({ bar: true, pending: repliedMs === null, marked: isMarked, squeezed: isSqueezed }),
      title: `${label}; sent at ${sentMs} ms, ${repliedMs === null ? "no reply" : `reply at ${repliedMs} ms`}`,
      style: { left: `${barOffset(sentMs)}px`, width: `${width}px` },
      onclick: () => goTo(request.step && steps.findIndex((step) => step.id === request.step)),
    },
    element("span", {}, label),
  );
}

function moveRequests() {
  const bars = byId("bars");
  keepFocusIn(bars);
  const offset = barOffset(steps[current].ms);
  for (const line of bars.querySelectorAll(".now")) line.style.left = `${offset}px`;
  bars.scrollLeft = offset - bars.clientWidth + 40;
}

// The events

function passesFilters(step, position) {
  const only = byId("only").value;
  const isOfNode = !only || !step.node || step.node === only || step.from === only;
  const isOfInterest = byId("routine").checked || !step.isRoutine;
  return (isOfNode && isOfInterest) || step.isMarked || position === current;
}

function drawEvents() {
  const shown = steps.flatMap((step, position) => (passesFilters(step, position) ? [position] : []));
  rows = new Map(shown.map((position) => [position, eventRow(steps[position], position)]));

  // "server 3" becomes "S3".
  const initials = nodes.map((node) => element("span", { title: node }, node[0].toUpperCase() + node.replace(/\D/g, "")));
  const head = element("div", { className: "row head" }, element("time", {}, "ms"), element("div", {}, ...initials));
  byId("events").style.setProperty("--nodes", nodes.length);
  byId("events").replaceChildren(head, ...rows.values());

  byId("slider").max = shown.length - 1;
  drawLanes(shown);
}

function eventText(step) {
  return step.from ? `receives ${step.event}` : step.event;
}

function eventRow(step, position) {
  const lines = element("div", { className: "lines" });
  if (step.node) {
    const [from, to] = [step.from ?? step.node, step.node].map((node) => nodes.indexOf(node));
    const className = classes({ right: from < to, left: from > to, own: from === to });
    lines.append(element("i", { className, style: { "--left": Math.min(from, to), "--width": Math.abs(to - from) } }));
  }

  const className = classes({ row: true, fault: !step.node, landmark: step.isLandmark, marked: step.isMarked });
  const text = element("p", {}, element("b", {}, step.node ?? ""), ` ${eventText(step)}`, element("em", {}, step.effects));
  return element("div", { className, onclick: () => goTo(position) }, element("time", {}, step.ms), lines, text);
}

/** Draws each server's roles above the slider, with a line for each fault and each marked step. */
function drawLanes(shown) {
  const percent = (place) => `${(100 * place) / Math.max(1, shown.length - 1)}%`;
  const ids = [...states.at(-1).servers.keys()].sort();

  const lanes = ids.map((id) => {
    const roles = shown.map((position) => states[position].servers.get(id)?.role ?? "follower");
    const starts = roles.flatMap((role, place) => (role === roles[place - 1] ? [] : [place]));
    const spans = starts.map((start, number) => {
      const end = starts[number + 1] ?? shown.length - 1;
      const title = `server ${id}: ${roles[start]}`;
      return element("span", { className: roles[start], title, style: { left: percent(start), width: percent(end - start) } });
    });
    return element("div", {}, ...spans);
  });

  const lines = shown.flatMap((position, place) => {
    const { node, isMarked } = steps[position];
    return node && !isMarked ? [] : [element("span", { className: classes({ marked: isMarked }), style: { left: percent(place) } })];
  });
  byId("lanes").replaceChildren(...lanes, ...lines);
}

// The navigation

function goTo(position) {
  if (!steps[position]) return;
  current = position;
  if (!rows.has(current)) drawEvents();

  const step = steps[current];
  byId("clock").value = `${step.ms} ms`;
  byId("slider").value = [...rows.keys()].indexOf(current);
  byId("slider").ariaValueText = `${step.ms} ms`;
  byId("current").textContent = [step.node, eventText(step), step.effects && `⇒ ${step.effects}`].filter(Boolean).join(" ");
  byId("exchange").textContent = step.exchange ? `> ${step.exchange[0]}\n< ${step.exchange[1]}` : "";

  const events = byId("events");
  const row = rows.get(current);
  events.querySelector(".current")?.classList.remove("current");
  row.classList.add("current");
  const isInView = row.offsetTop > events.scrollTop + 30 && row.offsetTop + row.offsetHeight < events.scrollTop + events.clientHeight;
  if (!isInView) events.scrollTop = row.offsetTop - events.clientHeight / 2;

  drawServers();
  moveRequests();
}

const anyStep = () => true;
const landmark = (step) => step.isLandmark || step.isMarked || !step.node;
const goBack = (isWanted) => goTo([...rows.keys()].findLast((position) => position < current && isWanted(steps[position])));
const goOn = (isWanted) => goTo([...rows.keys()].find((position) => position > current && isWanted(steps[position])));

/** Goes to the last marked step, and from there to the earlier ones. */
const goToViolation = () => goTo(marked.at(marked.includes(current) ? marked.indexOf(current) - 1 : -1));

/** Each action has a button and a key. */
const ACTIONS = [
  { button: "previous", key: "arrowleft", perform: () => goBack(anyStep) },
  { button: "next", key: "arrowright", perform: () => goOn(anyStep) },
  { button: "previous-landmark", key: "p", perform: () => goBack(landmark) },
  { button: "next-landmark", key: "n", perform: () => goOn(landmark) },
  { button: "violation", key: "v", perform: goToViolation },
];

/**
 * Makes one button of a row of entries or bars reachable with Tab: the last that matches `preferred`, or else the last of all.
 * @param {Element} row
 * @param {string} preferred
 */
function setTabStop(row, preferred) {
  const buttons = [...row.querySelectorAll("button")];
  const stop = buttons.findLast((button) => button.matches(preferred)) ?? buttons.at(-1);
  for (const button of buttons) button.tabIndex = button === stop ? 0 : -1;
}

/**
 * Moves the focus from an entry or a bar to its `area`, where the arrow keys step through the events again.
 * @param {HTMLElement} area
 */
function keepFocusIn(area) {
  if (area.contains(document.activeElement)) area.focus({ preventScroll: true });
}

/**
 * Moves the focus along a row of entries or bars, which scrolls the row. Returns false if `key` does something else.
 * @param {HTMLButtonElement} focused
 * @param {string} key
 * @returns {boolean}
 */
function moveAlongRow(focused, key) {
  const row = focused.closest("#logs tr, #bars > div");
  if (!row) return false;

  const buttons = [...row.querySelectorAll("button")];
  const place = buttons.indexOf(focused);
  const next = { ArrowLeft: place - 1, ArrowRight: place + 1, Home: 0, End: buttons.length - 1 }[key];
  if (next === undefined) return false;

  const target = buttons[next] ?? focused;
  target.focus({ preventScroll: true });
  target.scrollIntoView({ block: "nearest", inline: "nearest" });
  setTabStop(row, ":focus");
  return true;
}

function listen() {
  for (const { button, perform } of ACTIONS) byId(button).onclick = perform;
  byId("slider").oninput = ({ target }) => goTo([...rows.keys()][target.valueAsNumber]);
  byId("filters").onchange = () => {
    drawEvents();
    goTo(current);
  };

  document.onkeydown = (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    if (moveAlongRow(event.target, event.key)) return event.preventDefault();

    const action = ACTIONS.find(({ key }) => key === event.key.toLowerCase());
    if (!action) return;
    event.preventDefault();
    action.perform();
  };
}

function start() {
  document.title = byId("title").textContent = run.title;
  for (const [name, text] of Object.entries(run.failure ?? {})) byId(name).textContent = text;
  byId("failure").hidden = !run.failure;
  if (!steps.length) return;

  // The bars show the list of requests that follows the first line.
  if (run.failure && requests.some((request) => request.isMarked)) byId("got").textContent = run.failure.got.split(". ")[0];

  byId("violation").hidden = byId("marks").hidden = !marked.length;
  byId("omitted").hidden = !run.omittedSteps;
  byId("servers-section").hidden = byId("lanes-legend").hidden = byId("row-keys").hidden = !states.at(-1).servers.size;
  byId("requests-section").hidden = !requests.length;
  byId("only").append(...nodes.map((node) => element("option", {}, node)));

  explainReplies();
  drawRequests();
  listen();
  goTo(run.failure ? (marked.at(-1) ?? steps.length - 1) : 0);
}

start();
