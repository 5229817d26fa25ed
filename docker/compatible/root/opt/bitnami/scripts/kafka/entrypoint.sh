#!/bin/sh
# Bitnami's entry point. `run.sh` needs no preparation.
exec "$@"
