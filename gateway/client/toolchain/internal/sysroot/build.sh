#!/usr/bin/env bash
# build.sh DIR builds the sysroot of `shardy cc` as DIR, unless that exists. shardy runs it at the first use. The exit
# status is 3 if a source package cannot be downloaded.
#
#   DEBIAN_MIRROR  the Debian mirror that has the source packages; the default is the one that apt uses
#   JOBS           the number of parallel compilations; the default is the number of CPUs
#
# Downloads and compiled objects are kept in shardy/sysroot-build in the user's cache directory, which may be deleted.
set -euo pipefail
shopt -s inherit_errexit
export LC_ALL=C

product=sysroot
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cache=$(realpath -m "${XDG_CACHE_HOME:-$HOME/.cache}/shardy/sysroot-build")
# shellcheck source=gateway/client/toolchain/internal/sysroot/debian.sh
. "$here/debian.sh"

(($# == 1)) || fail "usage: build.sh DIR"
target=$(realpath -m "$1")
mapfile -t missing < <(missing_packages llvm-nm-19:llvm-19 make:make)
refuse_missing "${missing[@]}"

lock_cache
[[ ! -d $target ]] || exit 0
say "preparing the C and C++ libraries, which happens only once"
libraries=$cache/libraries-$(hash_inputs sources.txt compile.sh cc.sh variadic.awk config_site.h)
compile "the C and C++ libraries" "$libraries" sources.txt compile.sh

mkdir -p "$(dirname "$target")"
staging=$(mktemp -d "$(dirname "$target")/.sysroot.XXXXXX")
trap 'rm -rf "$staging"' EXIT
cp -r "$libraries/root" "$staging"
(cd "$staging" && env -i PATH="$PATH" LC_ALL=C bash "$here/extend.sh")
mv -T "$staging/root" "$target"
say "installed $target"
