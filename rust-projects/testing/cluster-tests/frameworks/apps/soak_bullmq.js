// `produce` adds jobs at a fixed rate until its standard input ends. For each acknowledged job, it prints the number and the latency in milliseconds.
// `work` runs jobs, and prints the number of each job whose payload is intact.

const { setTimeout } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");

const RETAINED_JOBS = 20_000;
const DELAY_MS = 30_000;

const sentinels = process.env.SENTINELS.split(",").map((address) => ({ host: address.split(":")[0], port: Number(address.split(":")[1]) }));
const connection = { name: "keyproof", sentinels, failoverDetector: true, sentinelCommandTimeout: 5000 };
const report = (error) => console.error(error.message);

function payloadBytes(number) {
  if (number % 1000 === 0) return 100_000;
  if (number % 10 === 0) return 4096;
  return 200;
}

const payload = (number) => "".padEnd(payloadBytes(number), `${number},`);

// The latency counts from the time at which the job was due, which avoids coordinated omission.
async function add(queue, number, dueAt) {
  const options = { jobId: `job-${number}`, delay: number % 7 ? 0 : DELAY_MS, removeOnComplete: RETAINED_JOBS };

  for (;;) {
    try {
      await queue.add("job", { number, payload: payload(number) }, options);
      return console.log(`${number} ${(performance.now() - dueAt).toFixed(1)}`);
    } catch (error) {
      report(error);
      await setTimeout(200);
    }
  }
}

async function produce(jobsPerSecond) {
  const queue = new Queue("jobs", { connection }).on("error", report);
  await queue.waitUntilReady();
  process.stdin.resume();

  const startedAt = performance.now();
  const pending = new Set();
  for (let number = 0; !process.stdin.readableEnded; number++) {
    const dueAt = startedAt + (number * 1000) / jobsPerSecond;
    if (dueAt > performance.now()) await setTimeout(dueAt - performance.now());

    const adding = add(queue, number, dueAt).then(() => pending.delete(adding));
    pending.add(adding);
  }

  await Promise.all(pending);
  process.exit();
}

async function run({ data }) {
  if (data.payload !== payload(data.number)) throw new Error(`job ${data.number} has the wrong payload`);
  console.log(`${data.number}`);
}

if (process.argv[2] === "produce") {
  produce(Number(process.argv[3]));
} else {
  const worker = new Worker("jobs", run, { connection, concurrency: 32, maxStalledCount: 20 });
  worker.on("error", report).on("failed", (job, error) => report(error));
}
