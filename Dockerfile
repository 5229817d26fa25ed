# Two images from one static binary:
#
#   docker build .                      the minimal image: no shell, no libraries, no root
#   docker build --target compatible .  a replacement for Kafka and ZooKeeper images
#
# With --build-arg BINARY=prebuilt, the binary is target/docker/highwater, from docker/prebuild.
# Each image runs it once, so that one which cannot start there fails the build.
# BuildKit, the default of today's Docker, leaves out the stages that are not used.
ARG BINARY=build
ARG BASE=debian:bookworm-slim

FROM rust:1.100-slim-bookworm AS build
# --build-arg PGO=yes adds profile-guided optimization, which compiles everything twice.
ARG PGO=no
RUN [ "$PGO" != yes ] || rustup component add llvm-tools
WORKDIR /source
COPY . .
RUN docker/prebuild /out

FROM scratch AS prebuilt
# The directory need not exist when the binary is built above: builders that run every stage would
# fail on a plain name, but not on a pattern beside a file that is always there.
COPY LICENSE target/docker* /out/

FROM ${BINARY} AS binary

FROM ${BASE} AS compatible
COPY docker/compatible/root/ /
COPY docker/compatible/install docker/compatible/packages /tmp/
RUN /tmp/install && rm /tmp/install /tmp/packages
COPY --from=binary /out/highwater /usr/bin/highwater
COPY LICENSE /LICENSE
USER 1000
RUN highwater --version || { echo "A prebuilt binary must not be dynamically linked to libraries that this image lacks. Build a static one with docker/prebuild." >&2; exit 1; }
ENV KAFKA_HOME=/opt/kafka
# A ZooKeeper stand-in and its brokers keep their data here unless the user mounts a volume. On one of
# the replaced images' paths, this would hide a volume that is mounted on a parent directory.
VOLUME /var/lib/highwater-zookeeper
EXPOSE 9092
STOPSIGNAL SIGTERM
# No ENTRYPOINT, because `command:` names a program in the images that this one replaces. The command
# is outside the directories that users mount over.
CMD ["/usr/bin/highwater-start"]

# The last stage is the default target.
FROM scratch AS minimal
COPY --from=binary /out/highwater /highwater
# An empty directory that the user below owns, so that a new volume mounted on it is writable.
COPY --from=binary --chown=65532:65532 /out/data /var/lib/highwater
COPY LICENSE /LICENSE
USER 65532:65532
# There is no shell to print a cause. The binary ignores the last argument, but a failed build shows it.
RUN ["/highwater", "--version", "If this fails with 'no such file or directory', the binary is dynamically linked. Build a static one with docker/prebuild."]
ENV KAFKA_LOG_DIRS=/var/lib/highwater
# `up` stores a generated token here. There is no home directory, and the root may be read-only.
ENV XDG_STATE_HOME=/dev/shm
VOLUME /var/lib/highwater
EXPOSE 9092
STOPSIGNAL SIGTERM
ENTRYPOINT ["/highwater"]
CMD ["serve"]
