#!/usr/bin/env bash
# notices.sh [BUILD FLAG...] prints the licences and notices of everything in the two binaries. Run it in the root of
# the repository, with the flags and the environment of the build. It fails if a module has no licence file.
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

echo "The source of each Go module below is available with: go mod download MODULE@VERSION"
section Shardy . ! -path './.*' ! -path './gateway/client/python/*'
section "$(go env GOVERSION)" "$(go env GOROOT)" -maxdepth 1
go list "$@" -deps -f '{{with .Module}}{{if not .Main}}{{.Path}}@{{.Version}} {{.Dir}}{{end}}{{end}}' ./cmd/shardy{,-worker} |
	sort -u | while read -r module directory; do
	section "$module" "$directory"
done
