#!/usr/bin/env bash
# recipe.sh SCRIPT runs the build.sh or test.sh of a recipe, in an empty directory and under `shardy build`. The script
# can use the functions below, and these variables:
#
#   here      the recipe's directory
#   archives  the directory with the files of its sources.txt
#   shardy    the binary
#   prefix    the directory that a build fills
#   JOBS      the number of parallel compilations
# shellcheck disable=SC2154
set -euo pipefail
shopt -s extglob inherit_errexit
here=$(dirname "$1")

# unpack PACKAGE [PATTERN...] unpacks the archive of a source package, or a part of it, without its top directory.
unpack() {
	tar -xf "$archives/$(grep -o "/$1_[^/]*\$" "$here/sources.txt")" --strip-components=1 --no-same-owner \
		--wildcards --no-wildcards-match-slash "${@:2}"
}

# archive NAME FLAGS FILE... compiles the files with $compiler or cc, and adds them to libNAME.a. They do not become
# bitcode, which every link would have to compile again.
archive() {
	local name=$1 flags files=("${@:3}")
	read -ra flags <<<"$2"
	printf '%s\n' "${files[@]}" | xargs -r -P "$JOBS" -I{} "${compiler:-cc}" -O2 -fno-lto -w "${flags[@]}" -c {} -o {}.o
	ar qcsD "$prefix/lib/lib$name.a" "${files[@]/%/.o}"
}

# notice FILE... adds licences to the library's NOTICES.txt.
notice() { cat "$@" >>"$prefix/NOTICES.txt"; }

# job PROGRAM [OPTION...] runs a test as a worker would, with the options of `shardy wasm run`.
job() { "$shardy" wasm run "$@"; }

# shellcheck disable=SC1090
. "$1"
