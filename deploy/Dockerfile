# syntax=docker/dockerfile:1
# docker build -f deploy/Dockerfile -t failoverd .

FROM rust:1.95-bookworm AS build
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo build --release --locked --bin failoverd \
    && install -D -m 0755 target/release/failoverd /out/usr/bin/failoverd \
    && install -d -m 0700 -o 65532 -g 65532 /out/var/lib/failoverd \
    && install -d -m 0755 -o 65532 -g 65532 /out/run/failoverd

FROM debian:bookworm-slim
# Without certificate authorities no HTTPS client can be built: not for AWS, not for a probe.
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/* \
    && printf 'failoverd:x:65532:65532::/var/lib/failoverd:/usr/sbin/nologin\n' >> /etc/passwd \
    && printf 'failoverd:x:65532:\n' >> /etc/group
COPY --from=build /out/ /
USER 65532:65532
# The state outlives the container, or epochs and cool-downs begin anew.
VOLUME /var/lib/failoverd
EXPOSE 9464
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/bin/failoverd"]
CMD ["run", "--config", "/etc/failoverd/failoverd.toml"]
