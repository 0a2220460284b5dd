# The example application. Any image with Node.js 26 or later and openssl can be its base.
ARG NODE_BASE=node:26-bookworm
FROM $NODE_BASE
WORKDIR /app
RUN npm install --no-audit --no-fund bullmq@6.9.14 ioredis@6.2.0
COPY create-secrets jobs.mjs ./
USER 1000:1000
