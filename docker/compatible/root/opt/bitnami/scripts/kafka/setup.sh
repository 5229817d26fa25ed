#!/bin/bash
# Runs the scripts in /docker-entrypoint-initdb.d before the node starts, until they have succeeded once.
set -euo pipefail
# shellcheck source=docker/compatible/root/opt/bitnami/scripts/liblog.sh
source /opt/bitnami/scripts/liblog.sh

SCRIPTS=/docker-entrypoint-initdb.d
MARKER=/bitnami/kafka/.user_scripts_initialized
CONFIG=/opt/bitnami/kafka/config/server.properties
# A script that takes longer is probably waiting for the node.
START_AFTER_SECONDS=10

run_scripts() {
    local script
    for script in "$SCRIPTS"/*; do
        if [[ $script != *.sh || ! -f $script ]]; then
            warn "skipping $script: only files named *.sh are run"
            continue
        fi
        info "running $script"
        ! grep -q $'\r$' "$script" || warn "$script has CRLF line ends, which bash does not accept; convert them to LF"
        local command=("$script")
        # shellcheck disable=SC2016 # The new shell expands it.
        [ -x "$script" ] || command=(bash -e -o pipefail -c 'source "$1"; source "$0"' "$script" /opt/bitnami/scripts/liblog.sh)
        "${command[@]}" || {
            error "$script failed with exit code $?; the init scripts run again at the next start"
            return 1
        }
    done
    touch $MARKER || warn "the init scripts run again at the next start"
}

if [ -e $MARKER ] || ! compgen -G "$SCRIPTS/*.sh" >/dev/null; then
    exit 0
fi
# A start script may call this and then run.sh, which calls it again.
if [ -w /tmp ]; then
    exec 9>>/tmp/.init-scripts.lock
    flock --nonblock 9 || exit 0
fi

# Scripts for Bitnami's image edit the file that it generates. Once edited, it replaces the variables.
generated=
if [ -n "${!KAFKA_CFG_*}" ] && [ ! -e $CONFIG ] && highwater serve --container --write-config $CONFIG; then
    generated=$(<$CONFIG)
fi
trap 'if [ -n "$generated" ] && [ "$(<$CONFIG)" = "$generated" ]; then rm $CONFIG; fi' EXIT

run_scripts &
status=0
deadline=$((SECONDS + START_AFTER_SECONDS))
while [ -n "$(jobs -r)" ] && [ $SECONDS -lt $deadline ]; do sleep 0.1; done
if [ -n "$(jobs -r)" ]; then
    warn "the init scripts are still running after $START_AFTER_SECONDS s; starting the node beside them"
else
    wait $! || status=$?
fi
exit $status
