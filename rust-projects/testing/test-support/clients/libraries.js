// Tests JavaScript libraries against the server at REDIS_PORT, whose password is REDIS_PASSWORD.
// With KILL_MASTER=1, the server is a node of a cluster, and the last test kills the leader.

const assert = require("node:assert/strict");
const { after, test } = require("node:test");
const { setTimeout: sleep } = require("node:timers/promises");

const Redis = require("ioredis");
const { RedisStore } = require("rate-limit-redis");
const { RateLimiterRedis } = require("rate-limiter-flexible");
const { createClient, createSentinel } = require("redis");
const Redlock = require("redlock");

const HOUR_MS = 3_600_000;
const address = { host: "127.0.0.1", port: Number(process.env.REDIS_PORT) };
const password = process.env.REDIS_PASSWORD;
const db = new Redis({ ...address, password });
after(() => db.disconnect());

test("ioredis runs transactions and scripts", async () => {
  assert.deepEqual(await db.multi().set("number", 20).incr("number").exec(), [[null, "OK"], [null, 21]]);
  db.defineCommand("double", { numberOfKeys: 1, lua: "return redis.call('INCRBY', KEYS[1], redis.call('GET', KEYS[1]))" });
  assert.equal(await db.double("number"), 42);
  assert.deepEqual((await db.scanStream({ match: "num*" }).toArray()).flat(), ["number"]);
});

test("redlock gives a lock to one client at a time", async () => {
  const redlock = new Redlock([db], { retryCount: 0 });
  const lock = await redlock.lock(["a", "b"], HOUR_MS);
  await assert.rejects(redlock.lock("b", HOUR_MS), { name: "LockError" });
  await lock.extend(2 * HOUR_MS);
  assert.ok((await db.pttl("a")) > HOUR_MS);
  await lock.unlock();
  assert.equal(await db.exists("a", "b"), 0);
});

test("rate-limiter-flexible refuses the fourth request", async () => {
  const limiter = new RateLimiterRedis({ storeClient: db, points: 3, duration: HOUR_MS / 1000 });
  for (const remaining of [2, 1, 0]) {
    assert.equal((await limiter.consume("user")).remainingPoints, remaining);
  }
  await assert.rejects(limiter.consume("user"), (refusal) => refusal.consumedPoints === 4);
});

test("the store of express-rate-limit counts requests", async () => {
  const store = new RedisStore({ sendCommand: (...request) => db.call(...request) });
  await store.init({ windowMs: HOUR_MS });
  for (const hits of [1, 2, 3]) {
    assert.equal((await store.increment("user")).totalHits, hits);
  }
  await store.resetKey("user");
  assert.equal((await store.increment("user")).totalHits, 1);
});

const CACHED = { RESP: 3, clientSideCache: { ttl: 0, maxEntries: 0 } };

// Reads `key` until it has the value. The local cache never expires, so only the server can make it drop the old one.
async function waitForValue(client, key, value) {
  while ((await client.get(key).catch(() => {})) !== value) {
    await sleep(10);
  }
}

test("node-redis reads from its local cache until the key changes", { timeout: 120_000 }, async (context) => {
  const client = await createClient({ socket: address, password, ...CACHED }).connect();
  context.after(() => client.destroy());

  await db.set("price", "1");
  assert.deepEqual([await client.get("price"), await client.get("price")], ["1", "1"]);
  assert.equal(client.clientSideCache.stats().hitCount, 1);

  await db.set("price", "2");
  await waitForValue(client, "price", "2");
});

test("Sentinel and Cluster clients find the master", { timeout: 120_000, skip: !process.env.FAILOVER }, async (context) => {
  db.disconnect();
  // Both clients get one address, and learn the others from the server. They retry until the test's timeout.
  const clients = [
    new Redis({ sentinels: [address], name: "keyproof", password, sentinelPassword: password, maxRetriesPerRequest: null }),
    new Redis.Cluster([address], { redisOptions: { password }, maxRedirections: Infinity, slotsRefreshTimeout: 60_000 }),
  ];
  context.after(() => clients.forEach((client) => client.disconnect()));
  for (const [number, client] of clients.entries()) {
    await client.set(`client:${number}`, "before");
  }

  const login = { password };
  const options = { name: "keyproof", sentinelRootNodes: [address], nodeClientOptions: login, sentinelClientOptions: login };
  const cached = await createSentinel({ ...options, ...CACHED }).on("error", () => {}).connect();
  context.after(() => cached.destroy());
  assert.equal(await cached.get("client:0"), "before");

  const [, id] = (await clients[0].info("server")).match(/process_id:(\d+)/);
  process.kill(Number(id), "SIGKILL");
  for (const [number, client] of clients.entries()) {
    assert.equal(await client.get(`client:${number}`), "before");
    assert.equal(await client.set(`client:${number}`, "after"), "OK");
  }

  await waitForValue(cached, "client:0", "after");
  await clients[0].set("client:0", "later");
  await waitForValue(cached, "client:0", "later");
});
