#!/bin/sh
# Bitnami's entry point. `run.sh` calls `setup.sh` itself.
exec "$@"
