// Polls status.json (see status.rs) and draws it. The history exists only in this browser tab.

const POLL_MS = 250;
const TIMEOUT_MS = 5000;
const HISTORY_MS = 60_000;
const RATE_WINDOW_MS = 2000;
const MAX_EVENTS = 12;

/** For each node id, its samples with `time` and `rate`, the oldest first. */
const histories = new Map();

const byId = (id) => document.getElementById(id);
const number = (value) => (value === undefined ? "–" : Math.round(value).toLocaleString("en"));
const gib = (bytes) => (bytes / 2 ** 30).toFixed(1);
const describe = (node) => (node.raft ? `${node.state} in term ${node.raft.term}` : node.state);

function element(tag, ...children) {
  const created = document.createElement(tag);
  created.append(...children);
  return created;
}

/** Returns the requests per second, or undefined if there is no sample to compare with. */
function rate(history, node, time) {
  const earlier = history.find((old) => old.load && time - old.time <= RATE_WINDOW_MS);
  if (!node.load || !earlier) return undefined;
  // The counter begins at 0 again after a restart.
  return (Math.max(0, node.load.requests - earlier.load.requests) * 1000) / (time - earlier.time);
}

/** Adds a sample to the history of its node, and returns this history. */
function record(node, time) {
  const all = histories.get(node.id) ?? [];
  if (all.length > 0 && describe(all.at(-1)) !== describe(node)) {
    const clock = element("time", new Date().toLocaleTimeString("en-GB"));
    byId("events").prepend(element("li", clock, `${node.name}: ${describe(node)}`));
    byId("events").children[MAX_EVENTS]?.remove();
  }
  const history = all.filter((old) => time - old.time <= HISTORY_MS);
  history.push({ ...node, time, rate: rate(history, node, time) });
  histories.set(node.id, history);
  return history;
}

/** Returns the corners of the chart of request rates. The unit of x is a second. */
function chart(history) {
  const highest = Math.max(1, ...history.map((sample) => sample.rate ?? 0));
  const x = (sample) => (sample.time - history.at(-1).time) / 1000;
  const points = history.map((sample) => `${x(sample)},${1 - (sample.rate ?? 0) / highest}`);
  return `${x(history[0])},1 ${points.join(" ")} 0,1`;
}

function card(history) {
  const node = history.at(-1);
  const disk = node.load?.disk;
  const values = {
    ...node,
    ...node.raft,
    ...node.load,
    disk: disk ? `${gib(disk.available_bytes)} of ${gib(disk.total_bytes)} GiB` : undefined,
  };
  const article = byId("node").content.firstElementChild.cloneNode(true);
  article.dataset.state = node.state;
  for (const field of article.querySelectorAll("[data-field]")) {
    const value = values[field.dataset.field];
    field.textContent = typeof value === "string" ? value : number(value);
  }
  article.querySelector("polygon").setAttribute("points", chart(history));
  const used = disk ? 1 - disk.available_bytes / disk.total_bytes : 0;
  article.querySelector(".disk div").style.width = `${100 * used}%`;
  return article;
}

/** Returns a node's name and its row of the timeline. Each bar covers the rest of the earlier one. */
function timelineRow(history) {
  const latest = history.at(-1);
  const changes = history.filter((it, i) => i === 0 || describe(it) !== describe(history[i - 1]));
  const bars = changes.map((sample) => {
    const bar = element("span", describe(sample));
    bar.dataset.state = sample.state;
    bar.style.width = `${(100 * (latest.time - sample.time)) / HISTORY_MS}%`;
    return bar;
  });
  return [element("span", latest.name), element("div", ...bars)];
}

/** Returns the headline and the line below it. */
function summarize({ cluster, nodes }) {
  if (cluster === null) return [`Server: ${nodes[0].state}`, ""];
  const answering = nodes.filter((node) => node.raft);
  const term = Math.max(...answering.map((node) => node.raft.term));
  // A leader of an earlier term may not know yet that it was replaced.
  const leader = answering.find((node) => node.state === "leader" && node.raft.term === term);
  return [
    leader ? `Node ${leader.id} is the leader in term ${term}` : "No leader answers",
    `${answering.length} of ${nodes.length} nodes answer`,
  ];
}

function showHeadline(headline, summary) {
  // A screen reader announces each assignment.
  if (byId("headline").textContent !== headline) byId("headline").textContent = headline;
  byId("summary").textContent = summary;
  document.title = `${headline} · keyproof`;
}

function show(status) {
  const isSingle = status.cluster === null;
  const time = performance.now();
  const named = (node) => ({ ...node, name: isSingle ? "kvs-server" : `Node ${node.id}` });
  const current = status.nodes.map((node) => record(named(node), time));
  document.body.className = isSingle ? "single" : "";
  byId("name").textContent = isSingle ? "keyproof" : `keyproof · cluster ${status.cluster}`;
  byId("nodes").replaceChildren(...current.map(card));
  byId("timeline").replaceChildren(...current.flatMap(timelineRow));
  showHeadline(...summarize(status));
}

async function poll() {
  try {
    const response = await fetch("status.json", { signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (response.ok) show(await response.json());
    else showHeadline("No data", await response.text());
  } catch {
    document.body.classList.add("offline");
    showHeadline(
      `${location.host} does not answer`,
      "Trying again. In a cluster, each other node serves this page too.",
    );
  }
  setTimeout(poll, POLL_MS);
}

poll();
