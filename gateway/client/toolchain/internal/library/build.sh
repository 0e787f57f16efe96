#!/usr/bin/env bash
# build.sh SHARDY RECIPE TITLE DIR builds a library as DIR, unless that exists. DEBIAN_MIRROR and JOBS apply as they do to
# the sysroot, with which it shares the downloads.
set -euo pipefail
shopt -s inherit_errexit
export LC_ALL=C

shardy=$1 recipe=$2 title=$3 target=$4
product=shardy
scripts=$(dirname "${BASH_SOURCE[0]}")
here=$scripts/recipes/$recipe
user_cache=$(realpath -m "${XDG_CACHE_HOME:-$HOME/.cache}")
cache=$user_cache/shardy/sysroot-build
# shellcheck source=gateway/client/toolchain/internal/sysroot/debian.sh
. "$scripts/debian.sh"

mkdir -p "$(dirname "$target")"
exec {own_lock}>"$target.lock"
if ! flock --nonblock "$own_lock"; then
	say "waiting for $title, which another process is building"
	flock "$own_lock"
fi
[[ ! -d $target ]] || exit 0

tools=()
if grep -q '\.bz2$' "$here/sources.txt"; then tools+=(bzip2:bzip2); fi
mapfile -t missing < <(missing_packages "${tools[@]}")
refuse_missing "${missing[@]}"
say "building $title, which happens only once and may take a few minutes"
(lock_cache && download_sources sources.txt)

# The compiler hides the path up to the store's directory, so with this fixed name the objects are the same everywhere.
work=$target.work
rm -rf "$work"
mkdir -p "$work"/{source,prefix/{include,lib}}
# The user's CFLAGS, MAKEFLAGS and similar variables would change the result.
if ! (cd "$work/source" && env -i PATH="$PATH" LC_ALL=C SOURCE_DATE_EPOCH=0 JOBS="${JOBS:-$(nproc)}" TMPDIR="$work" \
	XDG_CACHE_HOME="$user_cache" SHARDY_RUNTIMES="$(dirname "$(dirname "$target")")" SHARDY_RECIPE="$recipe" \
	shardy="$shardy" archives="$cache/archives" prefix="$work/prefix" \
	"$shardy" build bash "$scripts/recipe.sh" "$here/build.sh" </dev/null >"$work/log" 2>&1); then
	tail -n 30 "$work/log" >&2
	fail "the build of $title failed; see $work/log"
fi
mv -T "$work/prefix" "$target"
rm -rf "$work"
