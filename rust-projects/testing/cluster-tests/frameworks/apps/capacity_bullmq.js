// `fill BYTES COUNT` adds up to COUNT jobs with a payload of BYTES bytes, and prints how many the server has accepted.
// `delete` removes the queue.

const { Queue } = require("bullmq");

const BATCH = 500;

const [host, port] = process.env.ADDRESS.split(":");
const queue = new Queue("jobs", { connection: { host, port: Number(port) } });

async function fill(bytes, count) {
  const jobs = Array(BATCH).fill({ name: "job", data: "x".repeat(bytes) });
  for (let added = 0; added < count; added += BATCH) {
    try {
      await queue.addBulk(jobs);
    } catch (error) {
      if (!error.message.includes("OOM")) throw error;
      return added;
    }
  }
  return count;
}

// `obliterate` first pauses the queue, which is rejected until `clean` has made room.
async function remove() {
  for (;;) {
    await queue.clean(0, 1000, "wait");
    try {
      return await queue.obliterate();
    } catch (error) {
      if (!error.message.includes("OOM")) throw error;
    }
  }
}

async function main(action, ...numbers) {
  if (action === "fill") console.log(`${await fill(...numbers.map(Number))}`);
  else await remove();
  await queue.close();
}

main(...process.argv.slice(2));
