# shellcheck shell=bash
# Runs the stages of .ci/full, which defines `STAGES` and `run_stage`, and records their results.

RESULTS=target/ci-full
# These variables change what a stage covers, so they are part of its record.
SETTINGS='(PAUSES|EXPLORE|KNOWN_BUGS|REPLAY|ASSIGNMENTS)_ARGS|FUZZ_[A-Z]+|PROPTEST_CASES|COMPARE'
SETTINGS+='|KAFKA_(SCENARIOS|HISTORY|STORIES)|WHAT_IF_CLUSTERS'
SETTINGS+='|HIGHWATER_(BINARY|SCENARIOS|SEEDS|BUG|ELEMENTS|PORTABLE_IO|UPDATE_TRANSCRIPTS)'

# Prints what a stage would test now: the commit, a hash of any uncommitted changes, and the settings.
subject() {
    local changes
    changes=$(git diff --binary HEAD && git ls-files --others --exclude-standard | git hash-object --stdin-paths)
    {
        git rev-parse --short=8 HEAD
        [ -z "$changes" ] || echo "changes=$(git hash-object --stdin <<<"$changes" | cut -c 1-8)"
        env | grep -E "^($SETTINGS)=" | sort || true
    } | paste -s -d ' ' -
}

# Sets `result`, `seconds` and `tested` from the last record of the stage $1.
read_record() {
    result=not-run seconds=- tested=-
    [ ! -f "$RESULTS/$1" ] || read -r result seconds tested <"$RESULTS/$1"
}

# Runs the stage $1. A stage that is interrupted keeps the result `unfinished`.
record_stage() {
    local tested start=$SECONDS result=passed status
    tested=$(subject)
    echo "unfinished - $tested" >"$RESULTS/$1"
    # In a condition, bash would ignore `set -e` throughout the stage.
    set +e
    (
        set -e
        run_stage "$1"
    ) 2>&1 | tee "$RESULTS/$1.log"
    status=${PIPESTATUS[0]}
    set -e
    [ "$status" -eq 0 ] || result=failed
    # After an edit during the stage, it is unknown which source was tested.
    [ "$tested" = "$(subject)" ] || tested+=" (edited meanwhile)"
    echo "$result $((SECONDS - start)) $tested" >"$RESULTS/$1"
}

run_stages() {
    local stage result seconds tested failed=() row='%-16s %-11s %7s  %s\n'
    mkdir -p $RESULTS
    for stage in "$@"; do
        read_record "$stage"
        [[ -z ${resume:-} || $result != passed || $tested != "$(subject)" ]] || continue
        step "stage $stage"
        record_stage "$stage"
        read_record "$stage"
        [ "$result" = passed ] || failed+=("$stage")
    done
    step "the last result of each stage; the source is now $(subject)"
    # shellcheck disable=SC2059 # The format is a constant.
    {
        printf "$row" STAGE RESULT SECONDS COMMIT
        for stage in "${STAGES[@]}"; do
            read_record "$stage"
            printf "$row" "$stage" "$result" "$seconds" "$tested"
        done
    }
    [ ${#failed[@]} -eq 0 ] || fail "failed: ${failed[*]}; the logs are in $RESULTS"
}
