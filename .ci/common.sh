# shellcheck shell=bash
# Settings and installation steps shared by the scripts in .ci. Every step is idempotent.

# A commit gets one verdict: property tests use a fixed seed here and a random one elsewhere.
export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1}
export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}

PYTHON_BIN=target/python-clients/bin

step() { printf '\n== %s (at %d s)\n' "$*" "$SECONDS"; }

fail() {
    echo "error: $*" >&2
    exit 1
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

# Installs Rust's standard library for the target $1 if it is missing. The copy from conda-forge
# comes with its own compiler, which is then first on PATH.
install_target() {
    [ ! -d "$(rustc --print target-libdir --target "$1")" ] || return 0
    if command -v micromamba >/dev/null; then
        conda_install rust rust=1.94.0 rust-std-{wasm32-unknown-unknown,aarch64-apple-darwin}
    else
        rustup target add "$1"
    fi
}

pip_install() { "$PYTHON_BIN/pip" install --quiet --disable-pip-version-check "$@"; }

# Installs the locked dependencies of the package in the directory $1.
npm_install() {
    require node:nodejs npm
    [ "$1/node_modules/.package-lock.json" -nt "$1/package-lock.json" ] ||
        npm ci --no-audit --no-fund --prefix "$1"
}

# Debian's Go is older than our modules need, so it only downloads a newer one, as a module.
install_go() {
    require go:golang-go
    local minor=26 toolchain=$PWD/target/go module
    [ ! -x "$toolchain/bin/go" ] || PATH=$toolchain/bin:$PATH
    [[ $(go env GOVERSION) =~ go1\.([0-9]+) ]] && [ "${BASH_REMATCH[1]}" -ge $minor ] && return
    module=golang.org/toolchain@v0.0.1-go1.$minor.8.$(go env GOOS)-$(go env GOARCH)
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
    require python3
    python3 -c 'import ensurepip' 2>/dev/null || apt_install python3-venv
    [ -x "$PYTHON_BIN/pip" ] || python3 -m venv target/python-clients
    pip_install 'kafka-python==3.0.*' 'confluent-kafka==2.16.*' 'aiokafka==0.14.*' \
        lz4 zstandard python-snappy 'fastavro==1.*'
}

# Our Python package, with pytest, which its plugin imports.
install_python_package() { pip_install 'pytest==9.*' ./python; }

# The external programs that ignored tests run, except Java.
install_clients() {
    require kcat strace ip:iproute2 node:nodejs npm
    install_python_clients
    [ -d target/node-clients/node_modules/kafkajs ] ||
        npm install --no-audit --no-fund --prefix target/node-clients 'kafkajs@2.2'
}
