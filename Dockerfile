# kvs-server, kvs-client, kvs-node and kvs-admin, with all features. Needs BuildKit.
#
#   docker build -t keyproof .                                  from the sources
#   docker build -t keyproof --build-arg PROGRAMS=archive .     in an unpacked release archive
#   docker run -p 127.0.0.1:6379:6379 -v kvs-data:/data -v "$PWD/password:/run/password:ro" keyproof
#   docker run keyproof kvs-node --help
#
# The password file must be mounted read-only, and user 1000 must be able to read it. The image also
# takes the place of Redis's image, as docs/store/migration.md describes.

# Debian 12 or later, or an image that derives from it.
ARG BASE=debian:bookworm-slim
# The stage that supplies the programs: `source` or `archive`.
ARG PROGRAMS=source

FROM rust:1.100.1-bookworm AS source
WORKDIR /source
COPY . .
RUN rustup component add llvm-tools && packaging/build-store /programs dist --all-features

FROM scratch AS archive
COPY bin/kvs-server bin/kvs-client bin/kvs-node bin/kvs-admin /programs/

FROM $PROGRAMS AS programs

FROM $BASE
# Health checks call redis-cli.
RUN command -v redis-cli || { \
        apt-get update && apt-get install --yes --no-install-recommends redis-tools \
        && rm -r /var/lib/apt/lists/*; }
RUN ln -s "$(command -v redis-cli)" /usr/local/bin/valkey-cli \
    && ln -s redis-server /usr/local/bin/valkey-server \
    && install -d -o 1000 -g 1000 -m 700 /data
COPY --from=programs /programs/ /usr/local/bin/
COPY packaging/image/ /usr/local/bin/

VOLUME /data
WORKDIR /data
EXPOSE 6379 2379 2380
ENTRYPOINT ["entrypoint"]
CMD ["redis-server"]
