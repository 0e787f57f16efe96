# shellcheck shell=bash
# This file divides the Go packages among the suites. Each list ends with a default, so no package is left out.

# packages_of SUITE prints the packages that the suite tests at their full size, with all the tools that they need.
packages_of() {
  local package owner
  go list -f '{{.Dir}}' ./... | while read -r package; do
    package=${package#"$PWD"/}
    case $package in
    gateway/browser* | projections/dashboard | cmd/shardy/e2e/tab) owner=browser ;;
    cmd | cmd/shardy/e2e/single) owner=deploy ;;
    cmd/shardy) owner=manual ;;
    actors/workload/inference/* | gateway/agent/gpu | cmd/shardy/cli | gateway/client/inference | gateway/client/inference/dataset) owner=models ;;
    cmd/shardy/e2e/models | gateway/client/inference/internal/decodertest) owner=models ;;
    cmd/shardy/e2e/windows) owner=platforms ;;
    cmd/shardy/e2e/engines) owner=engines ;;
    cmd/shardy/e2e/programs) owner=programs ;;
    cmd/shardy/e2e/python | cmd/python-runtime) owner=python ;;
    mesh* | actors/ledger* | cmd/shardy/e2e/federation) owner=ledger ;;
    *) owner=soak ;;
    esac
    [ "$owner" != "$1" ] || echo "./$package"
  done
}

# race_packages_of SUITE prints the suite's share of the packages whose code or tests use goroutines, channels or locks.
race_packages_of() {
  local package owner concurrency='^\s*go \w.*[({)]$|\.Go\(|AfterFunc\(|\bchan\b|"sync(/atomic)?"$'
  git grep -lP "$concurrency" -- '*.go' ':!*/testdata/*' ':!*.pb.go' | xargs dirname | sort -u | while read -r package; do
    case $package in
    actors/crew | actors/host* | gateway | gateway/operator* | projections | projections/openwork | projections/leaderboard | projections/tasktable) owner=race ;;
    events | events/blobs | events/fanout | events/memlog | events/pebblelog | events/diskspace | events/logread | events/saved) owner=race ;;
    cmd/shardy/e2e/single) owner=race-rest ;;
    cmd | cmd/shardy/demo | cmd/shardy/e2e/*) owner=none ;; # The tests of cmd only read the source.
    *) owner=race-rest ;;
    esac
    [ "$owner" != "$1" ] || echo "./$package"
  done
}
