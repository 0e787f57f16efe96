#!/usr/bin/env bash
# compile.sh ARCHIVES compiles the libraries of others into the directory "root" below the current one.
# build.sh runs it, and keeps the result until this file, config_site.h or sources.txt changes.
set -euo pipefail
shopt -s extglob
here=$(dirname "${BASH_SOURCE[0]}")
archives=$1

progress() { echo "sysroot: $*" >&9; }

# unpack DIRECTORY ARCHIVE [PATTERN...]
unpack() {
	mkdir "$1"
	tar -xf "$2" -C "$1" --strip-components=1 --no-same-owner --wildcards --no-wildcards-match-slash "${@:3}"
}

unpack_sources() {
	progress "unpacking the sources"
	dpkg-deb -x "$archives"/wasi-libc_0.0~git20241209.574b88d-2_all.deb libc
	unpack zlib "$archives"/zlib_1.3.dfsg+really1.3.1.orig.tar.gz
	unpack simde "$archives"/simde_0.8.2.orig.tar.xz '*/'{simde,COPYING}
	unpack llvm "$archives"/llvm-toolchain-19_19.1.7.orig.tar.xz \
		'*/'{libcxx,libcxxabi,libunwind}/{src,include} '*/libcxx/'{vendor,LICENSE.TXT}
}

copy_files() {
	mkdir -p root/lib
	cp -rL libc/usr/include/wasm32-wasi root/include
	cp -rL libc/usr/lib/wasm32-wasi root/lib
	cp "$(clang-19 --target=wasm32-wasi -print-libgcc-file-name)" root/lib/wasm32-wasi/libcompiler_rt.a
	cp zlib/{zlib,zconf}.h root/include
	mkdir root/include/{c++,simde}
	cp -r simde/simde/{*.h,x86} root/include/simde
	cp -r llvm/libcxx/include root/include/c++/v1
	cp llvm/libcxxabi/include/*.h root/include/c++/v1
	cp llvm/libcxx/vendor/llvm/default_assertion_handler.in root/include/c++/v1/__assertion_handler
	cp "$here/config_site.h" root/include/c++/v1/__config_site
}

# As in GCC's library, a stream accepts a float that underflows, and ends one at any letter but that of the exponent.
patch_streams() {
	sed -i -e '/_Tp __num_get_float(/,/^}/s/== ERANGE/== ERANGE \&\& (__ld > 1 || __ld < -1)/' \
		-e "/char __x = __src\[__f\];/a if (__x > '9' && __x != 'e' && __x != 'E') return -1;" root/include/c++/v1/locale
}

# Programs take the count of a difference of system_clock for nanoseconds.
patch_clock() {
	sed -i 's/typedef microseconds duration/typedef nanoseconds duration/' root/include/c++/v1/__chrono/system_clock.h
}

notice() { printf '==== %s\n\n%s\n\n' "$1" "$(<"$2")"; }

write_notices() {
	notice wasi-libc libc/usr/share/doc/wasi-libc/copyright
	notice "LLVM: libc++, libc++abi, libunwind and compiler-rt" llvm/libcxx/LICENSE.TXT
	notice zlib zlib/LICENSE
	notice SIMDe simde/COPYING
} >root/NOTICES.txt

# library NAME FLAGS FILE... compiles the files, and adds them to a library.
library() {
	local name=$1 flags files=("${@:3}")
	read -ra flags <<<"$2"
	progress "compiling ${files[0]%/*} (${#files[@]} files)"
	printf '%s\n' "${files[@]}" | xargs -P "$JOBS" -I{} clang-19 --target=wasm32-wasi --sysroot=root -O2 -DNDEBUG -w \
		-msimd128 -mbulk-memory -mnontrapping-fptoint -msign-ext -D_WASI_EMULATED_PTHREAD "${flags[@]}" -c {} -o {}.o
	llvm-ar-19 qcsD "root/lib/wasm32-wasi/lib$name.a" "${files[@]/%/.o}"
}

compile_libraries() {
	local cxx="-std=c++23 -fwasm-exceptions -D_LIBCPP_BUILDING_LIBRARY -D_LIBCPP_REMOVE_TRANSITIVE_INCLUDES"
	cxx+=" -DLIBCXX_BUILDING_LIBCXXABI -Illvm/libcxx/src -Illvm/libunwind/include"
	library z -DHAVE_UNISTD_H zlib/*.c
	library c++ "-fwasm-exceptions -fdeclspec -D_LIBUNWIND_HIDE_SYMBOLS -Illvm/libunwind/include" \
		llvm/libunwind/src/Unwind-wasm.c
	library c++ "$cxx -D_LIBCXXABI_BUILDING_LIBRARY" llvm/libcxxabi/src/!(cxa_noexception|cxa_thread_atexit).cpp
	library c++ "$cxx" llvm/libcxx/src/filesystem/!(int128_builtins).cpp
	library c++ "$cxx" llvm/libcxx/src/ryu/*.cpp
	library c++ "$cxx" llvm/libcxx/src/!(new).cpp
}

unpack_sources
copy_files
patch_streams
patch_clock
write_notices
compile_libraries
rm -r libc zlib simde llvm
