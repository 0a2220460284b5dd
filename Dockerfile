# kvs-server in a container. Build it, then run it with a volume for the data and a file with the password:
#   docker build -t kvs-server .
#   docker run -p 127.0.0.1:4000:4000 -v kvs-data:/data -v "$PWD/password:/run/password:ro" kvs-server
# The password file must be mounted read-only, and user 1000 must be able to read it.
FROM rust:1.95.0-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo build --locked --profile dist --bin kvs-server --bin kvs-client --bin kvs-admin

FROM debian:bookworm-slim
RUN useradd --uid 1000 kvs && install -d -o kvs -g kvs -m 700 /data
COPY --from=build /source/target/dist/kvs-server /source/target/dist/kvs-client /source/target/dist/kvs-admin /usr/local/bin/
USER 1000
VOLUME /data
EXPOSE 4000
ENTRYPOINT ["kvs-server", "--data-dir", "/data", "--addr", "0.0.0.0:4000", "--password-file", "/run/password"]
