// node jobs.mjs work      runs jobs until it is stopped
// node jobs.mjs add N     adds N jobs
// node jobs.mjs status    prints the leader and the numbers of jobs, as JSON
import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { Queue, Worker } from "bullmq";
import Redis from "ioredis";

const password = readFileSync("/run/client/password", "utf8").trim();
const connection = {
  name: "keyproof",
  sentinels: ["node-1", "node-2", "node-3"].map((host) => ({ host, port: 4000 })),
  password,
  sentinelPassword: password,
  failoverDetector: true,
  sentinelCommandTimeout: 5000,
};
const report = (error) => console.error(error.message);

function work() {
  const run = async (job) => {
    await setTimeout(100);
    console.log(`finished job ${job.id}`);
  };
  const worker = new Worker("example", run, { connection, concurrency: 4 }).on("error", report);
  process.on("SIGTERM", () => worker.close());
}

async function add(count) {
  const queue = new Queue("example", { connection }).on("error", report);
  await queue.addBulk(Array.from({ length: count }, () => ({ name: "example", data: {} })));
  await queue.close();
}

async function status() {
  const queue = new Queue("example", { connection }).on("error", report);
  const jobs = await queue.getJobCounts("waiting", "active", "completed", "failed");
  await queue.close();

  const db = new Redis(connection).on("error", report);
  const [leader] = await db.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", connection.name);
  db.disconnect();
  console.log(JSON.stringify({ leader, ...jobs }));
}

const [command, count] = process.argv.slice(2);
await { work, add, status }[command](Number(count));
