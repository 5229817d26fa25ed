# shellcheck shell=bash
# Functions shared by the scripts that build and test a release.

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

fail() {
    echo "error: $*" >&2
    exit 1
}

# Sets $binary to the absolute path of HIGHWATER_BINARY, or else of a new distribution build.
find_or_build_binary() {
    binary=${HIGHWATER_BINARY:-}
    if [ -n "$binary" ]; then
        [ -f "$binary" ] || fail "HIGHWATER_BINARY is not a file: $binary"
    else
        # On Linux it is the static binary of the images, so that it runs on any distribution.
        "$root/docker/prebuild" >&2
        binary=$root/target/docker/highwater
    fi
    [[ $binary == /* ]] || binary=$PWD/$binary
}

# Prints the first `version = "..."` of the TOML file $1, which is relative to the repository.
version_in() { sed -n '/^version = /{s/.*"\(.*\)".*/\1/p;q;}' "$root/$1"; }

# Prints this machine's platform, spelled as binary_platform.py spells a binary's.
host_platform() { uname -sm | sed 's/Linux /linux-/; s/Darwin /macos-/; s/arm64/aarch64/'; }

# Fails unless each of the arguments after the first is one of the words in the first.
check_languages() {
    local known=$1 language
    shift
    for language in "$@"; do
        [[ " $known " == *" $language "* && $language != *" "* ]] ||
            fail "unknown language '$language'; the languages are: $known"
    done
}
