# shellcheck shell=bash disable=SC2034 # The scripts that include this file use its variables.
# Each package's compile.sh includes this file. build.sh runs "compile.sh ARCHIVES OBJECTS" in an empty directory, with
# BUILD_PYTHON and JOBS set. ARCHIVES has the files of the package's sources.txt, and OBJECTS is the compiled CPython.
#
# If a package is compiled against others, its requires.txt names them, and their directories are further arguments.
# The results of a package are:
#
#   package.a    the native code, if there is any
#   modules.txt  the full names of the extension modules, which become built-in because WASI has no dynamic linking
#   link.txt     further arguments for the linker
#   site/        the Python files and their data, which package_runtime.py turns into an archive of bytecode
#   notices.txt  the licences
#
# The files in a package's directory support/ are compiled with the driver, so changing them does not recompile it.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
archives=$1
objects=$2
root=$PWD

target_flags=(--target=wasm32-wasi "--sysroot=$objects/sysroot/usr" -mnontrapping-fptoint
	"-ffile-prefix-map=$root=." "-ffile-prefix-map=$objects=..")
cc=(clang-19 "${target_flags[@]}" -O2 -DNDEBUG "-I$objects/source/Include" "-I$objects/python")

mkdir site
touch modules.txt link.txt notices.txt

# unpack DIRECTORY NAME unpacks the file in sources.txt of the Debian source package NAME.
unpack() {
	mkdir "$1"
	tar -xf "$archives/$(grep -o "$2_.*" "$here/sources.txt")" -C "$1" --strip-components=1 --no-same-owner
}

# apply_patches DIRECTORY applies the package's patches in the order of their names.
apply_patches() {
	cat "$here"/*.patch | patch -d "$1" -p1 --fuzz=0 --no-backup-if-mismatch
}

# compile_each FLAG... compiles the files that standard input names, into the current directory.
compile_each() { xargs -P "$JOBS" -n 4 "${cc[@]}" "$@"; }

# add_notice TITLE adds the licence on standard input.
add_notice() {
	printf '\n==== %s\n\n%s\n' "$1" "$(cat)" >>"$root/notices.txt"
}
