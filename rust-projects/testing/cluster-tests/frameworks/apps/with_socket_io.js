const assert = require("node:assert/strict");
const { once } = require("node:events");
const { createServer } = require("node:http");
const { createAdapter } = require("@socket.io/redis-adapter");
const Redis = require("ioredis");
const { Server } = require("socket.io");
const { io } = require("socket.io-client");

async function startServer(url) {
  const [publisher, subscriber] = [new Redis(url), new Redis(url)];
  const http = createServer().listen(0, "127.0.0.1");
  const server = new Server(http, { adapter: createAdapter(publisher, subscriber, { requestsTimeout: 60_000 }) });
  server.on("connection", (socket) => socket.join("room"));
  // The reply to PING follows the replies to the adapter's subscriptions.
  await once(subscriber, "ready");
  await subscriber.ping();
  return server;
}

async function check() {
  const first = await startServer(process.env.REDIS_URL);
  const second = await startServer(process.env.OTHER_REDIS_URL);
  const client = io(`http://127.0.0.1:${second.httpServer.address().port}`);
  await once(client, "connect");
  first.to("room").emit("greeting", "hello");
  assert.deepEqual(await once(client, "greeting"), ["hello"]);
  // For this request, the adapter counts the servers with PUBSUB NUMSUB, and waits for their replies.
  assert.deepEqual((await first.in("room").fetchSockets()).map((socket) => socket.id), [client.id]);
  process.exit();
}

check();
