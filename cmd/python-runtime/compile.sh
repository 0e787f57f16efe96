#!/usr/bin/env bash
# compile.sh ARCHIVES compiles CPython and its libraries for WASI in the current directory, which must be empty. ARCHIVES is the
# directory with the files of sources.txt. build.sh calls this script, and sets BUILD_PYTHON and JOBS.
#
# The results are sysroot/ (the C library), source/ (the patched CPython), python/ (its configuration) and lib/ (all archives).
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
archives=$1
root=$PWD

# Relative paths keep the name of this directory out of the results. Every compilation runs one level below it.
cc=(clang-19 --target=wasm32-wasi --sysroot=../sysroot/usr -mnontrapping-fptoint)

unpack() {
	mkdir "$1"
	tar -xf "$2" -C "$1" --strip-components=1 --no-same-owner
}

# library DIRECTORY NAME FLAGS FILE... compiles the files into lib/libNAME.a.
library() (
	cd "$1"
	local name=$2 flags
	read -ra flags <<<"$3"
	shift 3
	printf '%s\n' "$@" | xargs -P "$JOBS" -n 4 "${cc[@]}" -O2 -DNDEBUG "${flags[@]}" -c
	llvm-ar-19 rcsD "../lib/lib$name.a" ./*.o
)

# The list replaces xz's configure script, which takes longer than the compilation.
compile_lzma() {
	local flags="-DHAVE_STDBOOL_H -DHAVE_STDINT_H -DHAVE_INTTYPES_H -DHAVE_VISIBILITY=0 -DHAVE_ENCODERS -DHAVE_DECODERS" name files
	for name in LZMA1 LZMA2 DELTA X86 POWERPC IA64 ARM ARMTHUMB ARM64 SPARC RISCV; do
		flags+=" -DHAVE_ENCODER_$name -DHAVE_DECODER_$name"
	done
	for name in CHECK_CRC32 CHECK_CRC64 CHECK_SHA256 MF_HC3 MF_HC4 MF_BT2 MF_BT3 MF_BT4; do
		flags+=" -DHAVE_$name"
	done
	for name in api common check lz rangecoder lzma delta simple ../common; do
		flags+=" -Isrc/liblzma/$name"
	done
	mapfile -t files < <(cd xz && printf '%s\n' src/liblzma/*/*.c | grep -Ev 'gen\.c|_small|_mt|hardware_|outqueue|lzip')
	library xz lzma "$flags" "${files[@]}"
}

# The default for WASI is malloc for every object, which is much slower than pymalloc.
compile_python() (
	mkdir python
	cd python
	CONFIG_SITE=../source/Tools/wasm/config.site-wasm32-wasi ../source/configure \
		--host=wasm32-wasi --build="$(../source/config.guess)" --with-build-python="$BUILD_PYTHON" --prefix=/ \
		--disable-test-modules --without-ensurepip --without-mimalloc --with-pymalloc --with-pkg-config=no \
		CC="${cc[*]}" AR=llvm-ar-19 RANLIB=llvm-ranlib-19 OPT="-DNDEBUG -O2" \
		CPPFLAGS="-I../zlib -I../bzip2 -I../xz/src/liblzma/api" LDFLAGS=-L../lib
	local name
	for name in ZLIB _BZ2 _LZMA; do
		grep -qx "MODULE_${name}_STATE=yes" Makefile || { echo "configure did not find the library for $name; see python/config.log" && exit 1; }
	done
	local libraries=(libpython3.13.a Modules/_decimal/libmpdec/libmpdec.a Modules/expat/libexpat.a Modules/_hacl/libHacl_Hash_SHA2.a)
	make -j"$JOBS" "${libraries[@]}" pybuilddir.txt
	cp "${libraries[@]}" "$root/lib"
)

dpkg-deb -x "$archives"/wasi-libc_0.0~git20241209.574b88d-2_all.deb sysroot
unpack source "$archives"/python3.13_3.13.5.orig.tar.xz
unpack zlib "$archives"/zlib_1.3.dfsg+really1.3.1.orig.tar.gz
unpack bzip2 "$archives"/bzip2_1.0.8.orig.tar.gz
unpack xz "$archives"/xz-utils_5.8.1.orig.tar.xz
cat "$here"/{call-depth,integers}.patch | patch -d source -p1 --fuzz=0

mkdir lib
library zlib z -DHAVE_UNISTD_H {adler32,compress,crc32,deflate,gzlib,gzread,infback,inffast,inflate,inftrees,trees,uncompr,zutil}.c
library bzip2 bz2 "" {blocksort,huffman,crctable,randtable,compress,decompress,bzlib}.c
compile_lzma
compile_python
