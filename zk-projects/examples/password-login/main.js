import { startServer } from "./server.js";

const { origin } = await startServer({ port: Number(process.env.PORT ?? 8010), origin: process.env.ORIGIN });
console.log(`Open ${origin} in your browser. Ctrl-C stops the server.`);
