# shellcheck shell=bash
# Every suite begins by reading this file, in the repository's root.
set -euo pipefail
shopt -s inherit_errexit
scratch=${CI_SCRATCH:?start a suite with .ci/run NAME}
suite=${0##*/}

# A test whose tool is missing fails instead of being skipped; see events/soaktest.
export TEST_TOOLS=all
GOFLAGS="$(go env GOFLAGS) -vet=off" # The suite "lint" runs vet. go test would analyse all dependencies again.
export GOFLAGS
. .ci/tools.sh
. .ci/packages.sh

# step NAME COMMAND... runs the command and records its time.
step() {
  local TIMEFORMAT=$'%0R\t%0U\t%0S\t'"$suite: $1"
  printf '\n== %s: %s\n' "$suite" "$1"
  shift
  { time "$@" 2>&1; } 2>>"$scratch/times"
}

# with_large_heap COMMAND... speeds up compilers and linters. It is not for the product, which paces its own collector.
with_large_heap() { GOGC=400 "$@"; }

# build NAME [FLAG...] builds the shardy command as $scratch/NAME.
build() { with_large_heap go build "${@:2}" -o "$scratch/$1" ./cmd/shardy; }

# soak_tests [OPTION...] runs the tests of the packages that belong to this suite, at their full size.
# shellcheck disable=SC2120 # Most suites pass no option.
soak_tests() { packages_of "$suite" | SOAK_TESTS=1 xargs go test -timeout 30m "$@"; }

# Libraries that only compute are built without the race detector, which would triple their run time. They must not use
# the generic types of package sync, because the linker could keep their uninstrumented copy for the whole binary.
race_flags=(-race)
for library in modernc.org/sqlite/lib github.com/tetratelabs/wazero/internal/engine/wazevo/{ssa,frontend,backend/...} \
  crypto/internal/fips140/edwards25519/... github.com/oasisprotocol/curve25519-voi/...; do
  race_flags+=("-gcflags=$library=-race=false")
done

# race_tests runs the race detector on the packages that belong to this suite. Without GORACE, each of the hundreds of
# commands that the tests start would sleep for a second before it exits. Without GOEXPERIMENT, the libraries above would
# allocate memory without telling the detector, which would then report races with that memory's previous owner.
race_tests() {
  race_packages_of "$suite" |
    GOEXPERIMENT=nosizespecializedmalloc GORACE=atexit_sleep_ms=20 xargs go test "${race_flags[@]}" -timeout 30m
}
