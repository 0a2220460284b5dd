// `produce PREFIX` adds jobs until its standard input ends, and prints the id of each acknowledged one.
// `work` runs jobs until its standard input ends, and prints the id of each finished one.
// `schedule` adds a recurring job, and `move-schedulers` moves all of them to NEW_QUEUE, and prints the ids of overdue runs.
// `count` prints the number of unfinished jobs.
// QUEUE and NEW_QUEUE contain the options of a connection, as JSON. NAME is the queue's name.

const { setTimeout } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");

const connection = JSON.parse(process.env.QUEUE);
const NAME = process.env.NAME;
const KINDS = {
  plain: {},
  delayed: { delay: 3000 },
  prioritized: { priority: 1 },
  retried: { attempts: 2, backoff: 2000 },
};

async function produce(queue, prefix) {
  let isStopping = false;
  process.stdin.on("end", () => (isStopping = true)).resume();

  for (let number = 0; !isStopping; ) {
    for (const [kind, options] of Object.entries(KINDS)) {
      const job = await queue.add(kind, {}, { jobId: `${prefix}-${number++}`, ...options });
      console.log(job.id);
    }
    await setTimeout(10);
  }
}

async function run(job) {
  await setTimeout(40);
  if (job.name === "retried" && job.attemptsMade === 0) {
    throw new Error("the first attempt fails");
  }
}

async function moveSchedulers(queue) {
  const target = new Queue(NAME, { connection: JSON.parse(process.env.NEW_QUEUE) });
  for (const { key, name, pattern, template } of await queue.getJobSchedulers()) {
    await target.upsertJobScheduler(key, { pattern }, { name, ...template });
    const movedAt = Date.now();

    // Removing the scheduler would delete a run that is due, and that the new queue does not have.
    for (let next; (next = (await queue.getJobScheduler(key)).next) <= movedAt; ) {
      console.log(`repeat:${key}:${next}`);
      await setTimeout(100);
    }
    await queue.removeJobScheduler(key);
  }
  await target.close();
}

const COMMANDS = {
  produce,
  schedule: (queue) => queue.upsertJobScheduler("report", { pattern: "* * * * * *" }, { name: "recurring", opts: { priority: 2 } }),
  "move-schedulers": moveSchedulers,
  count: async (queue) => console.log(await queue.getJobCountByTypes("waiting", "prioritized", "waiting-children", "active", "delayed")),
};

const [command, prefix] = process.argv.slice(2);
if (command === "work") {
  const worker = new Worker(NAME, run, { connection, concurrency: 8 }).on("completed", (job) => console.log(job.id));
  process.stdin.on("end", () => worker.close()).resume();
} else {
  const queue = new Queue(NAME, { connection });
  COMMANDS[command](queue, prefix).then(() => queue.close());
}
