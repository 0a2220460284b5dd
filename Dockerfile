# kvs-server, kvs-client, kvs-node and kvs-admin, with all features. Needs BuildKit.
#
#   docker build -t keyproof .                                  from the sources
#   docker build -t keyproof --build-arg PROGRAMS=archive .     in an unpacked release archive
#   docker run -p 127.0.0.1:4000:4000 -v kvs-data:/data -v "$PWD/password:/run/password:ro" keyproof
#   docker run keyproof kvs-node --help
#
# The password file must be mounted read-only, and user 1000 must be able to read it.

# Any image with a shell and glibc 2.36 or later.
ARG BASE=debian:bookworm-slim
# The stage that supplies the programs: `source` or `archive`.
ARG PROGRAMS=source

FROM rust:1.95.0-bookworm AS source
WORKDIR /source
COPY . .
RUN rustup component add llvm-tools && packaging/build-store /programs dist --all-features

FROM scratch AS archive
COPY bin/kvs-server bin/kvs-client bin/kvs-node bin/kvs-admin /programs/

FROM $PROGRAMS AS programs

FROM $BASE
RUN install -d -o 1000 -g 1000 -m 700 /data
COPY --from=programs /programs/ /usr/local/bin/
USER 1000:1000
VOLUME /data
EXPOSE 4000 2379 2380
CMD ["kvs-server", "--data-dir", "/data", "--addr", "0.0.0.0:4000", "--password-file", "/run/password"]
