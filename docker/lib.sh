# shellcheck shell=bash
# Functions for the scripts that test images. Source this from the repository's root, under
# `set -euo pipefail`, and call docker_setup first.
#
# No image is pulled. The binary is HIGHWATER_BINARY, or else docker/prebuild builds it with PROFILE
# (default: dev). An engine is started if none responds; exit code 77 means that none could be.

BASE_IMAGE=highwater-test-base
# What docker/compatible/install would otherwise download. A base with other packages is replaced.
BASE_PACKAGES=$(paste -sd, docker/compatible/packages)
BASE_ARCHIVE=target/base-image/bookworm-$(cksum <<<"$BASE_PACKAGES" | cut -d' ' -f1).tar

docker=
own_engine=
failed=
has_binary=

say() { printf -- '-- %s\n' "$*"; }

skip() {
    trap - EXIT
    stop_own_engine
    echo "SKIPPED: $0: $*"
    exit 77
}

fail() {
    echo "FAILED: $0: $*" >&2
    failed=yes
    exit 1
}

# Sets $docker to a client with a running engine, and $scratch to a temporary directory. On exit, the
# script's `cleanup` function, if it has one, is called with the exit code.
docker_setup() {
    scratch=$(mktemp -d /tmp/highwater-docker.XXXXXX)
    trap finish EXIT
    find_client
    start_engine
}

finish() {
    local code=$?
    if [ "$code" -ne 0 ] && [ -z "$failed" ]; then
        echo "FAILED: $0: exit code $code" >&2
    fi
    if [ -n "$docker" ] && declare -F cleanup >/dev/null; then
        cleanup "$code" || true
    fi
    stop_own_engine
    exit "$code"
}

stop_own_engine() {
    if [ -n "$own_engine" ]; then
        kill "$own_engine" 2>/dev/null || true
        wait "$own_engine" 2>/dev/null || true
    fi
    rm -rf "$scratch"
}

# Tries a command until it succeeds: `within SECONDS WHAT COMMAND...`.
within() {
    local seconds=$1 what=$2 deadline=$((SECONDS + $1))
    shift 2
    until "$@" >"$scratch/attempt" 2>&1; do
        if [ "$SECONDS" -ge "$deadline" ]; then
            cat "$scratch/attempt" >&2
            fail "not within $seconds s: $what"
        fi
        sleep 0.3
    done
}

# Compose as a plugin of the client or as a program of its own, whichever there is.
compose() {
    if "$docker" compose version >/dev/null 2>&1; then
        "$docker" compose "$@"
    else
        docker-compose "$@"
    fi
}

# Usage: remove_mounted_dir IMAGE DIR. The files that containers leave in it belong to other users.
remove_mounted_dir() {
    [ ! -d "$2" ] || "$docker" run --rm --user root --volume "$2:/mounted" "$1" find /mounted -mindepth 1 -delete
}

# Images are built by BuildKit, which clients since 23 have only with the plugin buildx.
find_client() {
    local candidate version
    for candidate in docker /usr/bin/docker; do
        version=$("$candidate" version --format '{{.Client.Version}}' 2>/dev/null | head -n 1) || true
        [ -n "$version" ] || version=$("$candidate" --version 2>/dev/null | sed 's/[^0-9]*//; s/\..*//') || true
        [ -n "$version" ] || continue
        if [ "${version%%.*}" -lt 23 ] || "$candidate" buildx version >/dev/null 2>&1; then
            docker=$candidate
            return
        fi
    done
    skip "no docker client that can build with BuildKit (packages docker.io, or docker-ce with docker-buildx)"
}

start_engine() {
    if "$docker" info >/dev/null 2>&1; then
        say "the engine that runs"
        return
    fi
    [ "$(id -u)" -eq 0 ] || skip "no Docker engine answers, and starting one needs root"
    command -v dockerd >/dev/null || skip "no Docker engine answers, and dockerd is not installed"
    export DOCKER_HOST=unix://$scratch/engine.sock
    local driver
    for driver in overlay2 vfs; do
        say "an engine of our own, storage driver $driver"
        dockerd --storage-driver "$driver" --host "$DOCKER_HOST" --data-root "$scratch/data" \
            --exec-root "$scratch/exec" --pidfile "$scratch/engine.pid" >"$scratch/engine.log" 2>&1 &
        own_engine=$!
        for _ in $(seq 100); do
            if "$docker" info >/dev/null 2>&1; then
                return
            fi
            kill -0 "$own_engine" 2>/dev/null || break
            sleep 0.3
        done
        kill "$own_engine" 2>/dev/null || true
        wait "$own_engine" 2>/dev/null || true
        own_engine=
    done
    tail -n 20 "$scratch/engine.log"
    skip "a Docker engine does not start here"
}

# Puts the binary where the Dockerfile's `prebuilt` stage finds it.
prepare_binary() {
    [ -z "$has_binary" ] || return 0
    if [ -n "${HIGHWATER_BINARY:-}" ]; then
        mkdir -p target/docker/data
        [ "$HIGHWATER_BINARY" -ef target/docker/highwater ] ||
            install -m 755 "$HIGHWATER_BINARY" target/docker/highwater
    else
        PROFILE=${PROFILE:-dev} docker/prebuild
    fi
    has_binary=yes
}

# Usage: build_minimal_image TAG [OPTION...]
build_minimal_image() {
    prepare_binary
    DOCKER_BUILDKIT=1 "$docker" build --quiet --build-arg BINARY=prebuilt --tag "$@" .
}

# Usage: build_compatible_image TAG. The base comes from debootstrap, which needs root.
build_compatible_image() {
    import_base
    build_minimal_image "$1" --target compatible --build-arg BASE=$BASE_IMAGE
}

import_base() {
    local packages
    packages=$("$docker" image inspect --format '{{.Config.Labels.packages}}' $BASE_IMAGE 2>/dev/null) || true
    [ "$packages" != "$BASE_PACKAGES" ] || return 0
    [ -f "$BASE_ARCHIVE" ] || bootstrap_base
    "$docker" import --change 'ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin' \
        --change "LABEL packages=$BASE_PACKAGES" "$BASE_ARCHIVE" $BASE_IMAGE >/dev/null
}

bootstrap_base() {
    command -v debootstrap >/dev/null || fail "debootstrap is needed"
    say "bootstrapping a Debian base"
    if ! debootstrap --variant=minbase --include="$BASE_PACKAGES" bookworm "$scratch/base" \
        >"$scratch/debootstrap.log" 2>&1; then
        tail -n 20 "$scratch/debootstrap.log" >&2
        fail "debootstrap"
    fi
    rm -rf "$scratch"/base/{usr/share/{doc,info,locale,man},var/cache/apt,var/lib/apt/lists}/*
    mkdir -p "$(dirname "$BASE_ARCHIVE")"
    tar --create --directory "$scratch/base" --file "$BASE_ARCHIVE.partial" .
    mv "$BASE_ARCHIVE.partial" "$BASE_ARCHIVE"
}
