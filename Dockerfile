# kvs-server, kvs-client, kvs-node and kvs-admin, with all features. Untested: this file has never
# been built with a container engine.
#
#   docker build -t keyproof .
#   docker run -p 127.0.0.1:4000:4000 -v kvs-data:/data -v "$PWD/password:/run/password:ro" keyproof
#   docker run keyproof kvs-node --help
#
# The password file must be mounted read-only, and user 1000 must be able to read it.
FROM rust:1.95.0-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo build --locked --profile dist --all-features -p kvs-server -p kvstore-raft -p kvs-admin \
    && cd target/dist && install -D -t /programs kvs-server kvs-client kvs-node kvs-admin

FROM debian:bookworm-slim
RUN useradd --uid 1000 kvs && install -d -o kvs -g kvs -m 700 /data
COPY --from=build /programs/ /usr/local/bin/
USER 1000
VOLUME /data
EXPOSE 4000 2379 2380
CMD ["kvs-server", "--data-dir", "/data", "--addr", "0.0.0.0:4000", "--password-file", "/run/password"]
