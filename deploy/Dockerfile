# syntax=docker/dockerfile:1
# docker build -f deploy/Dockerfile -t failoverd .

FROM rust:1.100-bookworm AS build
WORKDIR /src
COPY . .
# Where docs/ is published, for the links in pages.
ARG FAILOVERD_MANUAL_URL
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo build --release --locked --bin failoverd \
    && install -D -m 0755 target/release/failoverd /out/usr/bin/failoverd

FROM debian:bookworm-slim
# Without certificate authorities no HTTPS client can be built: not for AWS, not for a probe.
# etcd is for the three members of the Helm chart, and sqlite3 backs up the state.
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates etcd-server sqlite3 \
    && rm -rf /var/lib/apt/lists/*
RUN --mount=source=deploy/image-root.sh,target=/image-root.sh /image-root.sh /
COPY --from=build /out/ /
USER 65532:65532
# The state outlives the container, or epochs and cool-downs begin anew.
VOLUME /var/lib/failoverd /run/failoverd
EXPOSE 9464
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/bin/failoverd"]
CMD ["run", "--config", "/etc/failoverd/failoverd.toml"]
