#!/usr/bin/env bash
# download.sh DIR downloads the packages of sources.txt to DIR/archives.
set -euo pipefail
shopt -s inherit_errexit
product=programs
here=$(dirname "${BASH_SOURCE[0]}")
cache=$1
# shellcheck source=gateway/client/toolchain/internal/sysroot/debian.sh
. "$here/../../../../../gateway/client/toolchain/internal/sysroot/debian.sh"
lock_cache
download_sources sources.txt
