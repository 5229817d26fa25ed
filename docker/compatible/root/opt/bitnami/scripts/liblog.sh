# shellcheck shell=bash
# The logging functions that scripts for Bitnami's image call.
info() { printf 'INFO %s\n' "$*" >&2; }
warn() { printf 'WARN %s\n' "$*" >&2; }
error() { printf 'ERROR %s\n' "$*" >&2; }
debug() { [ "${BITNAMI_DEBUG:-}" != true ] || printf 'DEBUG %s\n' "$*" >&2; }
