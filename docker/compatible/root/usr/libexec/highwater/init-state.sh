# shellcheck shell=bash
# The file through which setup.sh reports to run-node on init scripts that outlast it. It is empty while
# they run. Then it is removed, or gets the reason to stop the node.
INIT_STATE=/tmp/.init-scripts.state
# shellcheck disable=SC2034 # The scripts that source this use it.
[ -w /tmp ] || INIT_STATE=/dev/shm/.init-scripts.state
