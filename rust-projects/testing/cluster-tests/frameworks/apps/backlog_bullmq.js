// The scenarios of BullMQ for `backlog`.
const { createHash } = require("node:crypto");
const { Queue, Worker } = require("bullmq");
const Redis = require("ioredis");

const JOBS = Number(process.env.JOBS);
const PIPELINE_JOBS = 1000;
const DATA = { text: "x".repeat(1024) };
const HOUR_MS = 3_600_000;
const connection = { url: process.env.REDIS_URL };
let queue, db;

// Runs an operation, and prints its result together with the state that it leaves.
async function step(name, operation) {
  const start = performance.now();
  const value = await operation();
  const seconds = (performance.now() - start) / 1000;

  const isLong = Array.isArray(value) && value.length > 10;
  const shown = isLong ? [value.length, createHash("sha1").update(value.join()).digest("hex")] : value;
  const result = { value: shown, counts: await queue.getJobCounts(), keys: await db.dbsize() };
  console.log(JSON.stringify({ name, result, seconds }));
}

// Adds a job and runs it. It fails if there is an `error`.
async function runJob(options, error) {
  await queue.add("job", DATA, options);
  const worker = new Worker(queue.name, null, { connection, lockDuration: HOUR_MS });
  const job = await worker.getNextJob("token");
  await (error ? job.moveToFailed(error, "token", false) : job.moveToCompleted("done", "token", false));
  await worker.close();
  return job.id;
}

// For each state: how to create a job, and the distance between the scores of two jobs in its sorted set.
const STATES = {
  wait: { create: () => queue.add("job", DATA) },
  delayed: { create: () => queue.add("job", DATA, { delay: 24 * HOUR_MS }), distance: 4096 },
  prioritized: { create: () => queue.add("job", DATA, { priority: 5 }), distance: 1 },
  completed: { create: () => runJob({}), distance: 1, ageMs: 24 * HOUR_MS },
  failed: { create: () => runJob({}, new Error("failed")), distance: 1, ageMs: 24 * HOUR_MS },
};

// Lets BullMQ create job 1 in `state`, and copies it.
async function fill(state) {
  const { create, distance, ageMs = 0 } = STATES[state];
  const key = (name) => queue.toKey(name);

  await step("fill", async () => {
    await create();
    const firstScore = distance && Number(await db.zincrby(key(state), -ageMs, 1));

    for (let first = 2; first <= JOBS; first += PIPELINE_JOBS) {
      const ids = Array.from({ length: Math.min(PIPELINE_JOBS, JOBS + 1 - first) }, (_, index) => first + index);
      const pipeline = db.pipeline(ids.map((id) => ["copy", key(1), key(id)]));
      if (distance) pipeline.zadd(key(state), ids.flatMap((id) => [firstScore + (id - 1) * distance, id]));
      else pipeline.lpush(key(state), ids);
      for (const [error] of await pipeline.exec()) if (error) throw error;
    }
    await db.set(key("id"), JOBS);
  });
}

// Returns a job near the middle of the backlog.
const middle = (offset) => queue.getJob(String(Math.floor(JOBS / 2) + offset));
const withJob = (offset, operation) => async () => operation(await middle(offset));
const removeOneJob = () => step("remove one job", withJob(0, (job) => job.remove()));

const SCENARIOS = {
  async waiting() {
    await fill("wait");
    await step("count", () => queue.count());
    await step("list all ids", () => queue.getRanges(["wait"], 0, -1));
    await step("list a page of jobs", async () => (await queue.getWaiting(JOBS >> 1, (JOBS >> 1) + 20)).map((job) => job.id));
    await step("state of one job", withJob(0, (job) => job.getState()));
    await step("update one job", withJob(1, (job) => job.updateData({ ...DATA, isUpdated: true })));
    await step("change one priority", withJob(2, (job) => job.changePriority({ priority: 1 })));
    await removeOneJob();
    await step("pause", () => queue.pause());
    await step("resume", () => queue.resume());
    await step("drain", () => queue.drain());
  },
  async delayed() {
    await fill("delayed");
    await step("change one delay", withJob(1, (job) => job.changeDelay(HOUR_MS)));
    await step("promote one job", withJob(2, (job) => job.promote()));
    await removeOneJob();
    // With waiting jobs, this takes quadratic time on Valkey too: it searches the list for each job.
    await step("remove orphaned jobs", () => queue.removeOrphanedJobs());
    await step("promote all", () => queue.promoteJobs());
    await step("obliterate", () => queue.obliterate());
  },
  async "drain-delayed"() {
    await fill("delayed");
    await step("drain", () => queue.drain(true));
  },
  async prioritized() {
    await fill("prioritized");
    await step("count by priority", () => queue.getCountsPerPriority([0, 5]));
    await removeOneJob();
    await step("clean", () => queue.clean(0, 0, "prioritized"));
  },
  async failed() {
    await fill("failed");
    await step("retry one job", withJob(1, (job) => job.retry()));
    await removeOneJob();
    await step("retry all", () => queue.retryJobs());
    await step("trim events", async () => void (await queue.trimEvents(10)));
    await step("clean the waiting jobs", () => queue.clean(0, 0, "wait"));
  },
  async completed() {
    await fill("completed");
    await removeOneJob();
    await step("clean", () => queue.clean(HOUR_MS, 0, "completed"));
  },
  async "keep-count"() {
    await fill("completed");
    await step("removeOnComplete with a count", () => runJob({ removeOnComplete: { count: 50 } }));
  },
  async "keep-age"() {
    await fill("failed");
    const removeOnFail = { age: 3600, limit: JOBS };
    await step("removeOnFail with an age", () => runJob({ removeOnFail }, new Error("failed")));
  },
};

async function main(scenario) {
  if (!scenario) return console.log(Object.keys(SCENARIOS).join("\n"));

  queue = new Queue("jobs", { connection });
  db = new Redis(connection.url);
  await SCENARIOS[scenario]();
  await queue.close();
  db.disconnect();
}

main(process.argv[2]);
