const assert = require("node:assert/strict");
const { FlowProducer, Queue, QueueEvents, Worker } = require("bullmq");

const connection = { url: process.env.REDIS_URL };

const tasks = {
  now: () => Date.now(),
  failOnce(job) {
    if (job.attemptsMade === 0) throw new Error("the first attempt fails");
    return job.attemptsMade + 1;
  },
  count: async (job) => Object.keys(await job.getChildrenValues()).length,
};

async function check() {
  const queue = new Queue("jobs", { connection });
  const events = new QueueEvents("jobs", { connection, lastEventId: "0" });
  const start = Date.now();
  const plain = await queue.add("now", {}, { priority: 1 });
  const delayed = await queue.add("now", {}, { delay: 2000 });
  const retried = await queue.add("failOnce", {}, { attempts: 2, backoff: 100 });
  const child = { name: "now", queueName: "jobs" };
  const flow = await new FlowProducer({ connection }).add({ name: "count", queueName: "jobs", children: [child, child] });
  assert.ok((await plain.waitUntilFinished(events)) >= start);
  assert.ok((await delayed.waitUntilFinished(events)) > start + 1000);
  assert.equal(await retried.waitUntilFinished(events), 2);
  assert.equal(await flow.job.waitUntilFinished(events), 2);
  assert.equal(await queue.getCompletedCount(), 6);
  await queue.obliterate();
  assert.equal(await queue.getCompletedCount(), 0);
  process.exit();
}

if (process.argv[2] === "check") check();
else new Worker("jobs", async (job) => tasks[job.name](job), { connection });
