#!/usr/bin/env bash
# compile.sh ARCHIVES compiles the libraries of others into the directory "root" below the current one.
# build.sh runs it, and keeps the result until this file or one that it reads changes.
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
	unpack libc "$archives"/wasi-libc_0.0~git20241209.574b88d.orig.tar.xz
	unpack zlib "$archives"/zlib_1.3.dfsg+really1.3.1.orig.tar.gz
	unpack simde "$archives"/simde_0.8.2.orig.tar.xz '*/'{simde,COPYING}
	unpack llvm "$archives"/llvm-toolchain-19_19.1.7.orig.tar.xz \
		'*/'{libcxx,libcxxabi,libunwind}/{src,include} '*/libcxx/'{vendor,LICENSE.TXT} '*/compiler-rt/lib/builtins'
}

# port_libc gives wasi-libc the types of 64-bit Linux, on which int64_t is a long. libc/wasi.c replaces the renamed calls.
port_libc() (
	cd libc
	local arch=libc-top-half/musl/arch/wasm32 headers=libc-bottom-half/headers/public
	local calls='(args|environ)(_sizes)?_get|fd_(p?read|p?write|readdir|prestat_get)|path_readlink|poll_oneoff'
	sed -i -e '/^_Static_assert/d' -e '/^#ifndef __wasm32__/,/^#endif/d' $headers/wasi/api.h
	sed -i -E '/^(typedef|#define _Int64|#define _Reg)/s/long long/long/' $headers/__typedef_*.h $arch/bits/alltypes.h.in
	sed -i -E '/PTR|SIZE_MAX/s/INT32_/INT64_/' $arch/bits/stdint.h
	sed -i 's/ILP32_OFFBIG/LP64_OFF64/' $arch/bits/posix.h
	echo '#define a_cas_p __sync_val_compare_and_swap' >>$arch/atomic_arch.h
	sed -i -E -e "s/ __wasi_($calls)\(/ __narrow_\1(/" \
		-e 's/\(int32_t\) (buf|buf_len|retptr[01])\b/((uint64_t)\1 >> 32 ? -1 : &)/g' libc-bottom-half/sources/__wasilibc_real.c
)

# As in glibc, the modifiers L, ll and q are the same, and printf prints a stray percent sign, as in "5%\n".
patch_formats() (
	cd libc/libc-top-half/musl/src/stdio
	sed -i -e "/0: bare types/a S('q') = LLPRE," \
		-e "/2: ll-prefixed/a $(printf "S('%s') = LDBL, " a e f g A E F G)" \
		-e "/5: L-prefixed/a $(printf "S('%s') = LLONG, " d i)$(printf "S('%s') = ULLONG, " o u x X)" \
		-e "/Format specifier state machine/i if (*s == '%') a = s;" \
		-e '/Format specifier state machine/i if (*s && !isalpha(*s)) { l = ++s - a; if (f) out(f, a, l); continue; }' vfprintf.c
	sed -i -E -e 's/case SIZE_(ll|L):/case SIZE_ll: case SIZE_L:/' -e "s/case 'j':/& case 'q':/" vfscanf.c
)

compile_libc() {
	progress "compiling wasi-libc"
	make -C libc -j "$JOBS" TARGET_TRIPLE=wasm64-wasi SYSROOT=sysroot CC="bash $here/cc.sh" AR=llvm-ar-19 NM=llvm-nm-19 \
		EXTRA_CFLAGS="-O2 -DNDEBUG -w" BUILTINS_LIB=unused libc build/wasm64-wasi/copy-startup-files.stamp
}

copy_files() {
	mkdir root
	cp -r libc/sysroot/include/wasm64-wasi root/include
	cp -r libc/sysroot/lib root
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
	local file
	for file in LICENSE{,-MIT,-APACHE-LLVM} libc-top-half/musl/COPYRIGHT libc-bottom-half/cloudlibc/LICENSE fts/musl-fts/COPYING; do
		notice "wasi-libc: $file" "libc/$file"
	done
	notice "LLVM: libc++, libc++abi, libunwind and compiler-rt" llvm/libcxx/LICENSE.TXT
	notice zlib zlib/LICENSE
	notice SIMDe simde/COPYING
} >root/NOTICES.txt

# library NAME FLAGS FILE... compiles the files, and adds them to a library.
library() {
	local name=$1 flags files=("${@:3}")
	read -ra flags <<<"$2"
	progress "compiling ${files[0]%/*} (${#files[@]} files)"
	printf '%s\n' "${files[@]}" | xargs -P "$JOBS" -I{} bash "$here/cc.sh" --sysroot=root -O2 -DNDEBUG -w \
		-msimd128 -mbulk-memory -mnontrapping-fptoint -msign-ext -D_WASI_EMULATED_PTHREAD "${flags[@]}" -o {}.o -c {}
	llvm-ar-19 qcsD "root/lib/wasm64-wasi/lib$name.a" "${files[@]/%/.o}"
}

# The other files of compiler-rt concern operating systems, threads, or the floats of other CPUs.
compile_builtins() {
	local dir=llvm/compiler-rt/lib/builtins
	sed -i 's/^typedef long CMP_RESULT/typedef int CMP_RESULT/' $dir/fp_compare_impl.inc # clang 19 expects an int.
	library compiler_rt "-std=c11 -fno-builtin" \
		$dir/!(apple*|atomic*|clear_cache|crt*|emutls|enable_*|eprintf|gcc_*|os_*|trampoline*|*xf*|*xc3|*bf*).c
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
port_libc
patch_formats
compile_libc
copy_files
patch_streams
patch_clock
write_notices
compile_builtins
compile_libraries
rm -r libc zlib simde llvm
