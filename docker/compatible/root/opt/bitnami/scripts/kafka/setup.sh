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

config_text() { cat $CONFIG 2>/dev/null || true; }

# Waits for scripts that the node runs beside, and stops it if it should not have started as it did.
# The start script that called this one has become the node.
stop_node_if_outdated() {
    local used=$1 status
    read -r -u 8 status || status=1
    if [ "$status" -ne 0 ]; then
        error "stopping the node, because an init script has failed"
    elif [ "$(config_text)" != "$used" ]; then
        error "stopping the node, because an init script has changed $CONFIG after its start; start the container again to apply that"
    else
        return
    fi
    kill $PPID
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

# The scripts' exit status arrives on descriptor 8.
exec 7>&1
exec 8< <(if run_scripts </dev/null >&7 7>&-; then echo 0; else echo 1; fi)
if read -r -t $START_AFTER_SECONDS -u 8 status; then
    exit "$status"
fi
warn "the init scripts are still running after $START_AFTER_SECONDS s; starting the node beside them"
# They may still edit the generated file.
trap - EXIT
used=$(config_text)
stop_node_if_outdated "$used" &
