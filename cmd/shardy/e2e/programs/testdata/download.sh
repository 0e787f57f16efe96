#!/usr/bin/env bash
# download.sh DIR [SOURCES] downloads the packages of sources.txt, which lies here or in the directory SOURCES, to DIR/archives.
set -euo pipefail
shopt -s inherit_errexit
product=programs
testdata=$(dirname "${BASH_SOURCE[0]}")
here=${2:-$testdata}
cache=$1
# shellcheck source=gateway/client/toolchain/internal/sysroot/debian.sh
. "$testdata/../../../../../gateway/client/toolchain/internal/sysroot/debian.sh"
lock_cache
download_sources sources.txt
