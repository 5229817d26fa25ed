#!/bin/bash
# Runs the scripts in /docker-entrypoint-initdb.d before the node starts, until they have succeeded once.
set -euo pipefail
# shellcheck source=docker/compatible/root/opt/bitnami/scripts/liblog.sh
source /opt/bitnami/scripts/liblog.sh
# shellcheck source=docker/compatible/root/usr/libexec/highwater/init-state.sh
source /usr/libexec/highwater/init-state.sh

SCRIPTS=/docker-entrypoint-initdb.d
MARKER=/bitnami/kafka/.user_scripts_initialized
CONFIG=/opt/bitnami/kafka/config/server.properties
# The text that was generated. It is in a file, because the container may stop while the scripts run.
GENERATED=/opt/bitnami/kafka/config/.server.properties.generated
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

# The file replaces the variables, so one that no script has edited must not stay.
remove_unedited_config() {
    [ -e $GENERATED ] || return 0
    if cmp --silent $CONFIG $GENERATED; then rm -f $CONFIG; fi
    rm -f $GENERATED
}

# Waits for scripts that the node runs beside, and has run-node stop it if it should not have started as
# it did.
report_late_result() {
    local used=$1 status reason=
    read -r -u 8 status || status=1
    if [ "$status" -ne 0 ]; then
        reason="an init script has failed"
    elif [ "$(config_text)" != "$used" ]; then
        reason="an init script has changed $CONFIG after its start; start the container again to apply that"
    fi
    remove_unedited_config || true
    if [ -n "$reason" ]; then echo "$reason" >"$INIT_STATE"; else rm -f "$INIT_STATE"; fi
}

clear_earlier_run() {
    remove_unedited_config
    [ ! -e "$INIT_STATE" ] || rm -f "$INIT_STATE"
}

if [ -e $MARKER ] || ! compgen -G "$SCRIPTS/*.sh" >/dev/null; then
    clear_earlier_run
    exit 0
fi
# A start script may call this and then run.sh, which calls it again.
if [ -w "${INIT_STATE%/*}" ]; then
    exec 9>>"${INIT_STATE%/*}/.init-scripts.lock"
    flock --nonblock 9 || exit 0
fi
clear_earlier_run

# Scripts for Bitnami's image edit the file that it generates.
if [ -n "${!KAFKA_CFG_*}" ] && [ ! -e $CONFIG ] && highwater serve --container --write-config $CONFIG; then
    cp -p $CONFIG $GENERATED
fi
trap remove_unedited_config EXIT

# The scripts' exit status arrives on descriptor 8.
exec 7>&1
exec 8< <(if run_scripts </dev/null >&7 7>&-; then echo 0; else echo 1; fi)
if read -r -t $START_AFTER_SECONDS -u 8 status; then
    exit "$status"
fi
warn "the init scripts are still running after $START_AFTER_SECONDS s; starting the node beside them"
# They may still edit the generated file.
trap - EXIT
: >"$INIT_STATE"
used=$(config_text)
report_late_result "$used" &
