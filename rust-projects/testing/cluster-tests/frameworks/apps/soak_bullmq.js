// `produce` adds jobs in bulk until the server rejects one, and then at a fixed rate until its standard input ends.
// For each acknowledged job, it prints the number and the latency in milliseconds; for each rejected one, "OOM".
// `work` runs jobs, and `list` reads those that still wait. Both print the number of each job whose payload is intact.

const { setTimeout } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");

const RETAINED_JOBS = 1000;
const DELAY_MS = 30_000;
const BULK_JOBS = 500;
const CONCURRENCY = 32;
// With long ids, a quarter of a million jobs fill the budget, instead of a million.
const ID_BYTES = 200;

const sentinels = process.env.SENTINELS.split(",").map((address) => ({ host: address.split(":")[0], port: Number(address.split(":")[1]) }));
const connection = { name: "keyproof", sentinels, failoverDetector: true, sentinelCommandTimeout: 5000 };
const report = (error) => console.error(error.message);
const isRejection = (error) => error.message.includes("OOM");

function payloadBytes(number) {
  if (number % 1000 === 0) return 100_000;
  if (number % 10 === 0) return 4096;
  return 200;
}

const payload = (number) => "".padEnd(payloadBytes(number), `${number},`);
const job = (number, delay) => ({ name: "job", data: { number, payload: payload(number) }, opts: { jobId: `job-${number}-`.padEnd(ID_BYTES, "x"), delay, removeOnComplete: RETAINED_JOBS } });

function check({ data }) {
  if (data.payload !== payload(data.number)) throw new Error(`job ${data.number} has the wrong payload`);
  console.log(`${data.number}`);
}

// Returns the first number that was not tried.
async function fill(queue) {
  for (let first = 0; ; first += BULK_JOBS) {
    const numbers = Array.from({ length: BULK_JOBS }, (_, at) => first + at);
    try {
      await queue.addBulk(numbers.map((number) => job(number, 0)));
      console.log(numbers.map((number) => `${number} 0`).join("\n"));
    } catch (error) {
      if (!isRejection(error)) throw error;
      console.log("OOM");
      return first + BULK_JOBS;
    }
  }
}

// The latency counts from the time at which the job was due, which avoids coordinated omission.
async function add(queue, number, dueAt) {
  const { name, data, opts } = job(number, number % 7 ? 0 : DELAY_MS);

  for (;;) {
    try {
      await queue.add(name, data, opts);
      return console.log(`${number} ${(performance.now() - dueAt).toFixed(1)}`);
    } catch (error) {
      if (isRejection(error)) return console.log("OOM");
      report(error);
      await setTimeout(200);
    }
  }
}

async function produce(jobsPerSecond) {
  const queue = new Queue("jobs", { connection }).on("error", report);
  const first = await fill(queue);
  process.stdin.resume();

  const startedAt = performance.now();
  const pending = new Set();
  for (let count = 0; !process.stdin.readableEnded; count++) {
    const dueAt = startedAt + (count * 1000) / jobsPerSecond;
    if (dueAt > performance.now()) await setTimeout(dueAt - performance.now());

    const adding = add(queue, first + count, dueAt).then(() => pending.delete(adding));
    pending.add(adding);
  }

  await Promise.all(pending);
  process.exit();
}

function work(jobsPerSecond) {
  const run = async (job) => check(await setTimeout((CONCURRENCY * 1000) / jobsPerSecond, job));
  const worker = new Worker("jobs", run, { connection, concurrency: CONCURRENCY, maxStalledCount: 20 });
  worker.on("error", report).on("failed", (job, error) => report(error));
}

async function list() {
  const queue = new Queue("jobs", { connection });
  for (const state of ["wait", "delayed", "active"]) {
    for (let first = 0, jobs; (jobs = await queue.getJobs([state], first, first + 1999)).length; first += 2000) jobs.forEach(check);
  }
  await queue.close();
}

({ produce, work, list })[process.argv[2]](Number(process.argv[3]));
