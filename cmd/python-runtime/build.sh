#!/usr/bin/env bash
# build.sh [--no-numpy | --runtime NAME] [DIR] builds a Python runtime and installs it in DIR: python.wasm, lib.zip and
# runtime.json. NAME is python, the default, or python-pandas. The script does nothing if DIR was built from the same
# inputs. The default DIR is the one in which shardy looks for the runtime. The exit status is 3 if a source package
# cannot be downloaded.
#
#   DEBIAN_MIRROR  the Debian mirror that has the source packages; the default is the one that apt uses
#   BUILD_PYTHON   a native CPython 3.13.5; by default it is installed with micromamba
#   JOBS           the number of parallel compilations; the default is the number of CPUs
#
# Downloads and compiled objects are kept in shardy/python-build in the user's cache directory, which may be deleted.
set -euo pipefail
shopt -s inherit_errexit
export LC_ALL=C SOURCE_DATE_EPOCH=0 PATH=$PATH:/usr/sbin # Debian installs zic there.

readonly version=3.13.5 cxx_libraries=/usr/lib/llvm-19/lib/wasm32-wasi
readonly python_remedy="the build needs a native Python $version; set BUILD_PYTHON to one, or install micromamba"
# These are the packages of each runtime. A package follows those that it requires.
declare -rA runtimes=(
	[python]="numpy pillow sqlite3 tzdata"
	[python-pandas]="numpy pillow sqlite3 tzdata dateutil pytz pandas"
)
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
user_cache=${XDG_CACHE_HOME:-$HOME/.cache}
cache=$(realpath -m "$user_cache/shardy/python-build")
product="python-runtime"
# shellcheck source=gateway/client/toolchain/internal/sysroot/debian.sh
. "$here/../../gateway/client/toolchain/internal/sysroot/debian.sh"

# parse_arguments ARGUMENT... sets runtime, with_numpy, packages and target.
parse_arguments() {
	runtime=python
	with_numpy=true
	if [[ ${1:-} == --no-numpy ]]; then
		with_numpy=false
		shift
	elif [[ ${1:-} == --runtime && -n ${2:-} ]]; then
		runtime=$2
		shift 2
	fi
	[[ $# -le 1 && ${1:-} != -* ]] || fail "usage: build.sh [--no-numpy | --runtime NAME] [DIR]"
	local names=${runtimes[$runtime]:-}
	[[ -n $names ]] || fail "there is no runtime '$runtime'; name one of: ${!runtimes[*]}"
	$with_numpy || names=${names#numpy }
	read -ra packages <<<"$names"
	target=$(realpath -m "${1:-${SHARDY_RUNTIMES:-$user_cache/shardy/runtimes}/$runtime}")
}

check_tools() {
	local missing
	mapfile -t missing < <(missing_packages make:make patch:patch tclsh:tcl zic:libc-bin)
	[[ -f $(clang-19 --target=wasm32-wasi -print-libgcc-file-name 2>/dev/null) ]] || missing+=(libclang-rt-19-dev-wasm32)
	if $with_numpy; then
		command -v ninja >/dev/null || missing+=(ninja-build)
		[[ -f $cxx_libraries/libc++.a ]] || missing+=(libc++-19-dev-wasm32)
		[[ -f $cxx_libraries/libc++abi.a ]] || missing+=(libc++abi-19-dev-wasm32)
	fi
	((${#missing[@]} == 0)) || has_build_python || say "$python_remedy"
	refuse_missing "${missing[@]}"
}

has_build_python() { [[ -n ${BUILD_PYTHON:-} || -x $cache/python-$version/bin/python3 ]] || command -v micromamba >/dev/null; }

# next_step numbers the messages that follow. The steps are CPython, each package, and the link.
next_step() {
	step=$((${step:-0} + 1))
	product="python-runtime [$step/$((${#packages[@]} + 2))]"
}

# report_progress NAME DIRECTORY counts the compiled files at intervals, until its input ends.
report_progress() {
	while read -rt 20 || (($? > 128)); do
		[[ -d $2 ]] || continue
		say "$1: $(find "$2" -ignore_readdir_race -name '*.o' | wc -l) files compiled, $((SECONDS / 60))m$((SECONDS % 60))s since the start"
	done
}

# compile_step takes the arguments of compile.
compile_step() {
	next_step
	compile "$@" | report_progress "$1" "$2"
}

# package_files NAME [OPTION...] lists the files of a package. The options are those of find.
package_files() (
	cd "$here"
	find packages/package.sh "packages/$1" "${@:2}" -type f | sort
)

requirements() { [[ ! -f $here/packages/$1/requires.txt ]] || cat "$here/packages/$1/requires.txt"; }

# package_directory NAME prints the directory in which a package is compiled.
package_directory() {
	local name files
	mapfile -t files < <(for name in "$1" $(requirements "$1"); do package_files "$name" -maxdepth 1; done)
	echo "$cache/$1-$(hash_inputs "${compile_inputs[@]}" "${files[@]}")"
}

# The target is deleted when it is replaced, so it must not be a directory with other content.
check_target() {
	[[ ! -e $target || -f $target/inputs.hash || (-d $target && -z $(ls -A "$target")) ]] ||
		fail "$target exists and is not a runtime that this script built; name a new or empty directory"
}

# The native Python compiles the bytecode, and another patch level would produce different bytes.
find_build_python() {
	local python=${BUILD_PYTHON:-$cache/python-$version/bin/python3} found
	if [[ -z ${BUILD_PYTHON:-} && ! -x $python ]]; then
		has_build_python || fail "$python_remedy"
		say "installing Python $version with micromamba"
		micromamba create --yes --quiet --prefix "$cache/python-$version" --override-channels --channel conda-forge "python=$version" >&2
	fi
	found=$("$python" -c 'import platform; print(platform.python_version())') || fail "cannot run $python; set BUILD_PYTHON to a Python $version"
	[[ $found == "$version" ]] || fail "$python is Python $found; set BUILD_PYTHON to a Python $version"
	"$python" -c 'import sys; print(sys.executable)'
}

# list_modules prints the packages' extension modules in the form that driver/packages.c includes.
list_modules() {
	sed -E 's/^(.*\.)?(.*)$/MODULE("&", PyInit_\2)/' "${compiled[@]/%//modules.txt}"
}

# The stack comes first in memory, which call-depth.patch relies on. clang would run wasm-opt after an optimising link if it is
# installed, so the link is a separate command without -O.
link_program() (
	cd "$objects"
	shopt -s nullglob
	local cc=(clang-19 --target=wasm32-wasi --sysroot=sysroot/usr) files=("$here"/driver/*.c) libraries=() name index
	for name in "${packages[@]}"; do
		files+=("$here/packages/$name"/support/*.{c,cpp})
	done
	for name in "${compiled[@]}"; do
		libraries+=("$name"/*.a "@$name/link.txt")
	done
	mkdir "$1/driver"
	list_modules >"$1/driver/modules.h"
	for index in "${!files[@]}"; do
		"${cc[@]}" -O2 -DNDEBUG -msimd128 -fno-exceptions -Wall -Werror -Isource/Include{,/internal} -Ipython \
			"-I$1/driver" -c "${files[index]}" -o "$1/driver/$index.o"
	done
	"${cc[@]}" -nostartfiles "$1"/driver/*.o "${libraries[@]}" lib/*.a \
		-ldl -lwasi-emulated-{signal,getpid,process-clocks} \
		-Wl,-z,stack-size=2097152,--stack-first,--strip-debug,--fatal-warnings \
		-Wl,--wrap={open,stat,time,gettimeofday,clock_gettime,wcsftime,PyExpat_XML_SetHashSalt} -o "$1/python.wasm"
	rm -r "$1/driver"
)

# Two directories cannot be renamed over each other, so they are exchanged where the kernel and the file system allow it.
install_runtime() {
	[[ -e $target ]] || { mv -T "$staging" "$target" && return; }
	"$python" -I -c '
import ctypes, os, sys
AT_FDCWD, RENAME_EXCHANGE = -100, 2
new, old = map(os.fsencode, sys.argv[1:])
sys.exit(ctypes.CDLL(None).renameat2(AT_FDCWD, new, AT_FDCWD, old, RENAME_EXCHANGE))' "$staging" "$target" && return
	mv -T "$target" "$staging.old"
	mv -T "$staging" "$target"
}

is_current() { [[ -f $target/inputs.hash && $(<"$target/inputs.hash") == "$inputs" && -f $target/python.wasm && -f $target/lib.zip && -f $target/runtime.json ]]; }

parse_arguments "$@"
check_tools
compile_inputs=(sources.txt compile.sh call-depth.patch integers.patch)
mapfile -t package_inputs < <(for name in "${packages[@]}"; do package_files "$name"; done)
inputs=$(cd "$here" &&
	hash_inputs "${compile_inputs[@]}" "${package_inputs[@]}" build.sh package_runtime.py driver/* shardy_runner/*.py)
if is_current; then
	say "$target is up to date"
	exit
fi
check_target

mkdir -p "$(dirname "$target")"
lock_cache
python=$(find_build_python)
objects=$cache/objects-$(hash_inputs "${compile_inputs[@]}")
compile_step "CPython $version" "$objects" sources.txt compile.sh
compiled=() # the directories of the compiled packages
for name in "${packages[@]}"; do
	mapfile -t required < <(for other in $(requirements "$name"); do package_directory "$other"; done)
	compiled+=("$(package_directory "$name")")
	compile_step "$name" "${compiled[-1]}" "packages/$name"/{sources.txt,compile.sh} "$objects" "${required[@]}"
done

staging=$(mktemp -d "$(dirname "$target")/.python-runtime.XXXXXX")
trap 'rm -rf "$staging" "$staging.old"' EXIT
chmod 755 "$staging"
next_step
say "linking the interpreter and packing its library"
link_program "$staging"
PYTHONHASHSEED=0 "$python" -B -s "$here/package_runtime.py" "$runtime" "$objects" "$staging" "${compiled[@]}"
echo "$inputs" >"$staging/inputs.hash"
install_runtime
say "installed $target"
say "\`shardy dev\` finds a runtime in the default directory; for another orchestrator, run: shardy runtime add ${target@Q}"
