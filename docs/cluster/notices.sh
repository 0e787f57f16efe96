#!/usr/bin/env bash
# notices.sh [BUILD FLAG...] prints the licences and notices of everything in the two binaries. Run it in the root of
# the repository, with the flags and the environment of the build. It fails if a module has no licence file,
# or if wasmtime contains a crate that cmd/release/wasmtime-crates.txt does not list.
set -euo pipefail
export LC_ALL=C

# section TITLE DIRECTORY [FIND OPTION...] prints the licence files below the directory.
section() {
	local title=$1 directory=$2 files file
	shift 2
	files=$(find "$directory/" "$@" -type f ! -name '*.go' ! -name '*.sh' ! -name '*.yml' ! -path '*/testdata/*' \
		\( -iname '*licen[cs]e*' -o -iname 'copying*' -o -iname 'notice*' -o -name PATENTS \) | sort)
	if [[ -z $files ]]; then
		echo "notices.sh: $title has no licence file in $directory" >&2
		exit 1
	fi
	while read -r file; do
		printf '\n==== %s: %s\n\n' "$title" "${file#"$directory/"}"
		cat "$file"
	done <<<"$files"
}

# crates_in LIBRARY... prints the Rust crates that static libraries name in source paths and in mangled symbols.
crates_in() {
	{
		grep -ahoP '(-[0-9a-f]{16}|/rust/deps)[/\\]\K[\w-]+?(?=-\d+\.\d+\.\d+)' "$@" | tr - _
		grep -ahoP 'Cs[0-9A-Za-z]{9,11}_\K\d+[a-z]\w{1,40}' "$@" |
			awk '{ match($0, /^[0-9]+/); print substr($0, RLENGTH + 1, substr($0, 1, RLENGTH)) }'
	} | sort -u
}

# wasmtime_crates DIRECTORY prints the notices of the crates in wasmtime-go, which has none for them itself.
wasmtime_crates() {
	local list=cmd/release/wasmtime-crates.txt
	if ! diff <(sed -n 's/^crate \(\w*\):.*/\1/p' "$list") <(crates_in "$1"/build/*/libwasmtime.a) >&2; then
		echo "notices.sh: $list (<) differs from the crates in wasmtime's libraries (>); update it" >&2
		exit 1
	fi
	printf '\n==== The Rust crates in wasmtime\n\n'
	cat "$list"
}

echo "The source of each Go module below is available with: go mod download MODULE@VERSION"
section Shardy . ! -path './.*' ! -path './gateway/client/python/*'
section "$(go env GOVERSION)" "$(go env GOROOT)" -maxdepth 1
go list "$@" -deps -f '{{with .Module}}{{if not .Main}}{{.Path}}@{{.Version}} {{.Dir}}{{end}}{{end}}' ./cmd/shardy{,-worker} |
	sort -u | while read -r module directory; do
	section "$module" "$directory"
	[[ $module != */wasmtime-go/* ]] || wasmtime_crates "$directory"
done
