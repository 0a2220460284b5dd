// The client of the comparisons with BullMQ: node queue.cjs add|process PORT JOBS BYTES [AT_ONCE]
// It prints the seconds that the work took.
const { randomBytes } = require("node:crypto");
const { Queue, Worker } = require("bullmq");

const ADDED_AT_ONCE = 50;
const ADDED_IN_BULK = 1000;
const RUNNING_AT_ONCE = 20;
const KEPT_COMPLETED = 1000;

const action = process.argv[2];
const [port, jobs, bytes, atOnce] = process.argv.slice(3).map(Number);
const connection = { host: "127.0.0.1", port };
const queue = new Queue("jobs", { connection, defaultJobOptions: { removeOnComplete: KEPT_COMPLETED } });

const data = () => ({ text: randomBytes(bytes / 2).toString("hex") });

// Calls `send` with the data of all jobs, in parts of `size`.
async function addAll(size, send) {
  for (let added = 0; added < jobs; added += size) {
    await send(Array.from({ length: Math.min(size, jobs - added) }, data));
  }
}

function processAll() {
  return new Promise((resolve, reject) => {
    const worker = new Worker("jobs", async () => {}, { connection, concurrency: atOnce ?? RUNNING_AT_ONCE });
    let completed = 0;
    worker.on("error", reject);
    worker.on("failed", (_, error) => reject(error));
    worker.on("completed", () => ++completed === jobs && resolve());
  });
}

async function main() {
  await queue.waitUntilReady();
  const began = performance.now();

  if (action === "add") {
    await addAll(ADDED_IN_BULK, (part) => queue.addBulk(part.map((data) => ({ name: "job", data }))));
  } else {
    await addAll(atOnce ?? ADDED_AT_ONCE, (part) => Promise.all(part.map((data) => queue.add("job", data))));
    await processAll();
  }

  console.log((performance.now() - began) / 1000);
  process.exit();
}

main();
