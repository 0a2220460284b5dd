// `produce` adds a job for each id on its standard input, and prints the id when the server has acknowledged the job.
// `work` runs jobs, and prints their ids. Both print `failed` for each failure.

const { createInterface } = require("node:readline");
const { setTimeout } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");

const sentinels = process.env.SENTINELS.split(",").map((address) => ({ host: address.split(":")[0], port: Number(address.split(":")[1]) }));
const connection = { name: "keyproof", sentinels, failoverDetector: true, sentinelCommandTimeout: 5000 };
const report = (error) => console.error(error.message);

function fail(error) {
  report(error);
  console.log("failed");
}

async function add(queue, id) {
  for (;;) {
    try {
      // BullMQ ignores a job whose id exists, so it is safe to repeat this call.
      await queue.add("job", {}, { jobId: id, delay: id.startsWith("delayed") ? 5000 : 0 });
      return console.log(id);
    } catch (error) {
      fail(error);
      await setTimeout(200);
    }
  }
}

if (process.argv[2] === "produce") {
  const queue = new Queue("jobs", { connection }).on("error", report);
  createInterface({ input: process.stdin }).on("line", (id) => add(queue, id));
} else {
  // A job stalls if the reply that hands it to the worker is lost. By default, the second stall fails the job.
  const worker = new Worker("jobs", async (job) => console.log(job.id), { connection, concurrency: 8, maxStalledCount: 20 });
  worker.on("error", report).on("failed", (job, error) => fail(error));
}
