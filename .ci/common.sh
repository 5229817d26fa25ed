# shellcheck shell=bash
# Settings and installation steps shared by the scripts in .ci. Every step is idempotent.

# A commit gets one verdict: property tests use a fixed seed here and a random one elsewhere.
export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1}
# A CI machine builds once, so incremental state would only cost time there.
[ -z "${CI:-}" ] || export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}

# Each release of Clippy and rustfmt has new opinions, so one release gives the verdict.
LINT_RUST=1.100.1
NEXTEST_VERSION=0.9.132

PYTHON_BIN=target/python-clients/bin
# What `require_release` has installed, also for an earlier script.
PATH=$PWD/target/conda/python/bin:$PWD/target/conda/nodejs/bin:$PWD/target/conda/openjdk/bin:$PATH

step() { printf '\n== %s (at %d s)\n' "$*" "$SECONDS"; }

fail() {
    echo "error: $*" >&2
    exit 1
}

# Prints the nearest directory above the file $1 that has the file $2, or else `.`.
project_of() {
    local directory=$1
    while directory=$(dirname "$directory") && [[ $directory != . && ! -f $directory/$2 ]]; do :; done
    echo "$directory"
}

apt_install() {
    command -v apt-get >/dev/null || fail "install these packages first: $*"
    local as_root=(env DEBIAN_FRONTEND=noninteractive)
    [ "$(id -u)" -eq 0 ] || as_root=(sudo "${as_root[@]}")
    "${as_root[@]}" apt-get update -q
    "${as_root[@]}" apt-get install -y -q --no-install-recommends "$@"
}

# Installs missing programs. Each argument is PROGRAM or PROGRAM:DEBIAN_PACKAGE.
require() {
    local entry missing=()
    for entry in "$@"; do
        command -v "${entry%%:*}" >/dev/null || missing+=("${entry##*:}")
    done
    [ ${#missing[@]} -eq 0 ] || apt_install "${missing[@]}"
}

# Installs conda-forge packages into target/conda/$1 and puts them first on PATH.
conda_install() {
    local prefix=$PWD/target/conda/$1
    shift
    command -v micromamba >/dev/null || fail "micromamba is needed to install $*"
    [ -d "$prefix/bin" ] || micromamba create -y -q -p "$prefix" -c conda-forge "$@"
    PATH=$prefix/bin:$PATH
}

# Installs release $2 of the conda-forge package $1, unless the program $3 has that or a later one.
require_release() {
    local found
    found=$("$3" --version 2>/dev/null | grep -oE '[0-9][0-9.]*' | head -n 1) || true
    printf '%s\n' "$2" "$found" | sort --version-sort --check=quiet && return
    rm -rf "target/conda/$1"
    conda_install "$1" "$1=$2"
}

require_python() {
    require_release python "$(<.python-version)" python3
    python3 -c 'import ensurepip' 2>/dev/null || apt_install python3-venv
}

require_node() { require_release nodejs 26 node; }

require_java() {
    require_release openjdk 25 javac
    # Maven prefers this variable to the PATH.
    unset JAVA_HOME
    require mvn:maven
}

# Installs Rust's standard library for the target $1 if it is missing.
install_target() { [ -d "$(rustc --print target-libdir --target "$1")" ] || rustup target add "$1"; }

# Makes `cargo` run Rust $1 with Clippy and rustfmt, and installs that release if it is missing.
use_rust() {
    if [[ $(rustc --version) != "rustc $1 "* ]] || ! cargo clippy --version &>/dev/null; then
        rustup toolchain install "$1" --profile minimal --component clippy,rustfmt --no-self-update
        export RUSTUP_TOOLCHAIN=$1
    fi
}

# Clippy has its own directory, so that it can run beside a build.
lint_rust() (
    use_rust $LINT_RUST
    cargo fmt --all --check &&
        cargo clippy --target-dir target/clippy --workspace --all-targets --locked --quiet -- -D warnings
)

# Succeeds if cargo-nextest is installed, and recent enough for its configuration.
find_nextest() {
    PATH=$PWD/target/conda/nextest/bin:$PWD/target/cargo/bin:$PATH
    cargo nextest show-config version &>/dev/null
}

install_nextest() {
    if find_nextest; then
        return
    elif command -v micromamba >/dev/null; then
        conda_install nextest cargo-nextest=$NEXTEST_VERSION
    else
        (use_rust $LINT_RUST && cargo install --locked --root target/cargo cargo-nextest@$NEXTEST_VERSION)
    fi
}

nextest() {
    NEXTEST_TEST_THREADS=${NEXTEST_TEST_THREADS:-$((4 * $(getconf _NPROCESSORS_ONLN)))} \
        cargo nextest run --locked --cargo-quiet "$@"
}

# Starts the command $@ as a job. It has its own process group, so that it ends with the script.
start_job() {
    set -m
    "$@" </dev/null &
    set +m
    started_jobs+=("$! ${*:1:3}")
    trap 'for job in "${started_jobs[@]}"; do kill -- "-${job%% *}" 2>/dev/null || true; done' EXIT
}

# Waits for all jobs, and fails with the first words of those that failed.
finish_jobs() {
    local job failed=
    for job in "${started_jobs[@]}"; do
        wait "${job%% *}" || failed+=" '${job#* }'"
    done
    started_jobs=()
    trap - EXIT
    [ -z "$failed" ] || fail "failed:$failed"
}

pip_install() { "$PYTHON_BIN/pip" install --quiet --disable-pip-version-check "$@"; }

# Installs the locked dependencies of the package in the directory $1.
npm_install() {
    require_node
    [ "$1/node_modules/.package-lock.json" -nt "$1/package-lock.json" ] ||
        npm ci --no-audit --no-fund --prefix "$1"
}

# Debian's Go is older than our modules need, so it only downloads a newer one, as a module.
install_go() {
    require go:golang-go
    local minor=27 toolchain=$PWD/target/go module
    [ ! -x "$toolchain/bin/go" ] || PATH=$toolchain/bin:$PATH
    [[ $(go env GOVERSION) =~ go1\.([0-9]+) ]] && [ "${BASH_REMATCH[1]}" -ge $minor ] && return
    module=golang.org/toolchain@v0.0.1-go1.$minor.5.$(go env GOOS)-$(go env GOARCH)
    (cd / && go mod download "$module")
    mkdir -p target
    rm -rf "$toolchain"
    cp -R --no-preserve=mode "$(go env GOMODCACHE)/$module" "$toolchain"
    # A module can hold neither an executable file nor another module's `go.mod`.
    chmod -R +x "$toolchain"/{bin,pkg/tool}
    find "$toolchain" -name _go.mod -execdir cp _go.mod go.mod ';'
    PATH=$toolchain/bin:$PATH
}

# Prints the path of the debug binary. Building it with the tests' features reuses their build.
highwater_binary() {
    cargo test --workspace --locked --no-run --quiet >&2 &&
        realpath "${CARGO_TARGET_DIR:-target}/debug/highwater"
}

install_python_clients() {
    require_python
    [[ -x $PYTHON_BIN/pip && $("$PYTHON_BIN/python" --version) == "$(python3 --version)" ]] ||
        python3 -m venv --clear target/python-clients
    pip_install 'kafka-python==3.0.*' 'confluent-kafka==2.16.*' 'aiokafka==0.15.*' \
        lz4 zstandard python-snappy 'fastavro==1.*'
}

# Our Python package, with pytest, which its plugin imports.
install_python_package() { pip_install 'pytest==9.*' 'pytest-timeout==2.*' ./python; }

# The external programs that ignored tests run, except Java.
install_clients() {
    require kcat strace ip:iproute2
    require_node
    install_python_clients
    [ -d target/node-clients/node_modules/kafkajs ] ||
        npm install --no-audit --no-fund --prefix target/node-clients 'kafkajs@2.2'
}
