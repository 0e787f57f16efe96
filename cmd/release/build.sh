#!/usr/bin/env bash
# build.sh [--no-python | --only-workers] VERSION DIR [OS/ARCH...] builds a release in the new directory DIR, for the
# given targets or for all. It publishes nothing. docs/how-to/install.md lists the files and the tools.
#
#   CC_OS_ARCH       a C compiler for another target, such as CC_linux_arm64; its binaries then include wasmtime
#   PYTHON           a Python with pip and setuptools 70.1 or later; the default is python3
#   SHARDY_RUNTIMES  the directory in which the runtimes and the sysroot are built, or already were
#   MAINTAINER       the maintainer of the Debian packages
set -euo pipefail
shopt -s inherit_errexit nullglob
export LC_ALL=C
umask 022

readonly all_targets=(linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64)
readonly python=${PYTHON:-python3}
export MAINTAINER=${MAINTAINER:-The Shardy authors}
runtimes=$(realpath -m "${SHARDY_RUNTIMES:-${XDG_CACHE_HOME:-$HOME/.cache}/shardy/runtimes}")

fail() {
	echo "release: $*" >&2
	exit 2
}

# prepare_target OS ARCH exports the target's variables for goreleaser.yaml, and collects its notices.
prepare_target() {
	local target=$1_$2 compiler=CC_$1_$2 cgo=0 tags=s3
	if [[ -n ${!compiler:-} || $target == "$(go env GOHOSTOS)_$(go env GOHOSTARCH)" ]]; then
		cgo=1
		tags+=,wasmtime
	else
		echo "release: $1/$2 is built without wasmtime, because $compiler is not set" >&2
		# On Linux, this tag would cost the sandboxes their Landlock on most kernels.
		[[ $1 != darwin ]] || tags+=,webgpu
	fi
	export "CGO_$target=$cgo" "TAGS_$target=$tags"
	mkdir "$work/$target"
	GOOS=$1 GOARCH=$2 CGO_ENABLED=$cgo docs/cluster/notices.sh -tags "$tags" >"$work/$target/NOTICES.txt"
	cp "$work/$target/NOTICES.txt" "$files/NOTICES_$target.txt"
}

# build_binaries [FLAG...] passes its flags to GoReleaser.
build_binaries() {
	local target list libc
	for target in "${targets[@]}"; do
		prepare_target "${target%/*}" "${target#*/}"
	done
	list=${targets[*]//\//_}
	libc=$(getconf GNU_LIBC_VERSION)
	sed -e "s|\"@TARGETS@\"|${list// /, }|" -e "s|@WORK@|${work##*/}|" -e "s|@LIBC@|libc6 (>= ${libc#* })|" \
		cmd/release/goreleaser.yaml >"$work/goreleaser.yaml"
	# Builds that ran in parallel would each compile the packages that they share.
	RELEASE_VERSION=$version RELEASE_SCOPE=$scope \
		goreleaser release --snapshot --parallelism 1 --timeout 3h --config "$work/goreleaser.yaml" "$@"
	mv "$work"/dist/*.{tar.gz,zip,deb} "$files"
}

build_wheel() {
	mkdir "$work/client"
	(cd gateway/client/python && git ls-files -z | xargs -0 cp -L --parents -t "$work/client")
	sed -i "s/^version = .*/version = \"$version\"/" "$work/client/pyproject.toml"
	"$python" -m pip wheel --quiet --no-index --no-deps --no-build-isolation --wheel-dir "$files" "$work/client"
}

# pack NAME DIRECTORY adds an archive of the directory to the release.
pack() {
	tar -czf "$files/$1_$version.tar.gz" --sort=name --owner=0 --group=0 --mtime="@$SOURCE_DATE_EPOCH" \
		-C "${2%/*}" "${2##*/}"
}

# build_runtime NAME packs a Python runtime, and copies it for the Debian package.
build_runtime() {
	cmd/python-runtime/build.sh --runtime "$1" "$runtimes/$1"
	pack "shardy-runtime-$1" "$runtimes/$1"
	cp -r "$runtimes/$1" "$work/share"
}

# build_sysroot packs the sysroot of `shardy cc`, and copies it for the Debian package.
build_sysroot() {
	local sysroot
	sysroot=$(SHARDY_RUNTIMES=$runtimes go run ./cmd/shardy cc -print-sysroot)
	pack shardy-sysroot "$sysroot"
	cp -r "$sysroot" "$work/share"
}

scope=all
case ${1:-} in
--no-python | --only-workers)
	scope=${1#--}
	shift
	;;
esac
[[ $# -ge 2 && $1 != -* ]] || fail "usage: build.sh [--no-python | --only-workers] VERSION DIR [OS/ARCH...]"
version=${1#v}
directory=$(realpath -m "$2")
shift 2
(($# > 0)) || set -- "${all_targets[@]}"
targets=("$@")

# Go, Debian and Python all accept these versions.
[[ $version =~ ^[0-9]+\.[0-9]+\.[0-9]+(-(alpha|beta|rc)\.[0-9]+)?$ ]] ||
	fail "version '$version': want the form 1.2.3 or 1.2.3-rc.1"
[[ ! -e $directory ]] || fail "$directory exists; name a new directory"
for target in "${targets[@]}"; do
	[[ " ${all_targets[*]} " == *" $target "* ]] || fail "target '$target': want some of ${all_targets[*]}"
done
tools=(go git cc goreleaser)
[[ $scope == only-workers ]] || tools+=(dpkg-deb)
[[ $scope != all ]] || tools+=("$python")
for tool in "${tools[@]}"; do
	command -v "$tool" >/dev/null || fail "$tool is missing; see docs/how-to/install.md"
done
mkdir -p "$(dirname "$directory")"

cd "$(dirname "${BASH_SOURCE[0]}")/../.."
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH
work=$(mktemp -d "$PWD/.release.XXXXXX") # GoReleaser archives only files below the repository.
trap 'rm -rf "$work"' EXIT
files=$work/files
mkdir "$files" "$work/share"

if [[ $scope == all ]]; then
	build_wheel
	build_runtime python
	build_runtime python-pandas
fi
if [[ $scope == only-workers ]]; then
	build_binaries --skip nfpm
else
	build_sysroot
	build_binaries
	cmd/release/server/package.sh "$version" "$files"
fi
(cd "$files" && sha256sum -- *) >"$work/checksums.txt"
mv "$work/checksums.txt" "$files"
mv -T "$files" "$directory"
ls -l "$directory"
