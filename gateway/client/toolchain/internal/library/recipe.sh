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

# define NAME[=VALUE]... prints the definitions of macros, whose default value is 1.
define() {
	local macro
	for macro in "$@"; do
		[[ $macro == *=* ]] || macro+="=1"
		echo "#define ${macro/=/ }"
	done
}

# automake_files MAKEFILE VARIABLE prints the files of C and C++ in the variables that match a regular expression.
automake_files() {
	sed -E -e :a -e '/\\$/{N;s/\\\n/ /;ba}' "$1" | sed -En "s/^$2\s*\+?=//p" | tr -s ' \t' '\n' | sed -En "s,^.*\.cc?\$,${1%/*}/&,p"
}

# notice FILE... adds licences to the library's NOTICES.txt.
notice() { cat "$@" >>"$prefix/NOTICES.txt"; }

# job PROGRAM [OPTION...] runs a test as a worker would, with the options of `shardy wasm run`.
job() { "$shardy" wasm run "$@"; }

# shellcheck disable=SC1090
. "$1"
