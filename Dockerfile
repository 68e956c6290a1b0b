# Builds the image from a checkout: `docker build -t conclave .`
# `cargo xtask package image` builds the same image from packaging/Containerfile. Change both files together.
# The classic builder rejects `COPY --chmod` and `RUN --mount`, so this file uses neither.

# Needs Rust, a C compiler and a static C library. A static glibc resolves host names on its own from 2.34 on.
ARG BUILD_IMAGE=rust:1-bookworm
ARG BASE_IMAGE=scratch

FROM ${BUILD_IMAGE} AS build
WORKDIR /src
COPY . .
# The licence list needs the crates of all systems. Fetching them first shows a network error before the long build.
RUN cargo fetch --locked
RUN umask 022 && cargo xtask package image-files
# COPY keeps a folder's mode only if it copies the folder's parent.
RUN mkdir -p /folders/tmp && chmod 1777 /folders/tmp

FROM ${BASE_IMAGE}
COPY --from=build /src/target/package/image/conclave /usr/bin/conclave
COPY --from=build /src/target/package/image/THIRD-PARTY-LICENSES /usr/share/doc/conclave/
COPY --from=build --chown=65532:65532 /src/target/package/image/data /data
COPY --from=build --chown=65532:65532 /src/target/package/image/data /backups
COPY --from=build /folders /
USER 65532:65532
ENV CONCLAVE_DATA_DIR=/data CONCLAVE_HLISTEN=[::]:11000 CONCLAVE_RLISTEN=[::]:12000
ENV CONCLAVE_SECURE=true CONCLAVE_IN_IMAGE=true
VOLUME /data
EXPOSE 11000 12000
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/bin/conclave"]
