#!/usr/bin/env bash
# extend.sh adds the parts of Linux that programs expect to the sysroot in the directory "root", which compile.sh wrote.
set -euo pipefail
shopt -s extglob
here=$(dirname "${BASH_SOURCE[0]}")
readonly lib=root/lib/wasm64-wasi

# wasi-libc keeps musl's declarations of what WASI lacks, behind a condition. A function that is declared here and not
# defined in libc/ is an error of the link.
reveal_declarations() (
	cd root/include
	local hidden='^#ifdef __wasilibc_unmodified_upstream'
	sed -i -E -e "s,$hidden( /\* WASI (has no|libc doesn't build).*)?\$,#if 1," -e 's/defined\(_REENTRANT\)/1/' \
		{limits,malloc,pthread,sched,signal,stdio,stdlib,time,unistd}.h sys/{stat,time}.h
	sed -i "s,$hidden.*,#if 1," sys/resource.h inttypes.h # The alternative to the latter has the formats of clang's own types.
	sed -i 's/(defined __wasilibc_use_wasip2)/1/' sys/socket.h
	sed -i -E -e 's/defined\(_WASI_EMULATED_\w+\)/1/' -e 's/^#ifdef _WASI_EMULATED_\w+/#if 1/' \
		-e 's/^#ifndef _WASI_EMULATED_\w+/#if 0/' ./*.h sys/*.h bits/*.h
	sed -i 's/unsigned char sigset_t/unsigned long long sigset_t/' __typedef_sigset_t.h
	sed -i -e 's/^extern .* int errno;/int *__errno_location(void) __attribute__((__const__));/' \
		-e 's/define errno errno/define errno (*__errno_location())/' __errno.h
	sed -i 's/typedef long sig_atomic_t/typedef int sig_atomic_t/' signal.h
	# Many programs have code for networks that their calculations do not use. It must compile.
	sed -i -e 's/sa_data\[0\]/sa_data[14]/' -e 's/ sin_addr;/& unsigned char sin_zero[8];/' -e 's/ sun_family;/& char sun_path[108];/' \
		-e 's/__ss_data\[32\]/__ss_data[126]/' __struct_sockaddr{,_in,_un,_storage}.h
	# sched.h declares these functions for its macros, in a form that contradicts string.h and stdlib.h in C++.
	local borrowed='(memcpy|memcmp|memset|calloc|free) ?\('
	sed -i -E -e "/^(void|int) \*?$borrowed/d" -e "s/\b$borrowed/__builtin_&/" sched.h
)

# Where the standard leaves a result open, libc++ is given that of GCC's library.
match_gcc() (
	cd root/include/c++/v1
	local ops='_IterOps<_ClassicAlgPolicy> '
	sed -i 's/typedef minstd_rand /typedef minstd_rand0 /' __random/default_random_engine.h
	sed -i -e 's/= __v \* __fp;/= __fp * __u;/' -e 's/= __u \* __fp;/= __fp * __v;/' __random/normal_distribution.h
	sed -i -e '/^#include <__config>/a #include <__linux/random.h>' -e '/const _UIntType __rp =/i \
  if (sizeof(_IntType) <= 8) return __p.a() + std::__linux_draw(__g, uint64_t(__p.b()) - uint64_t(__p.a()));' \
		__random/uniform_int_distribution.h
	sed -i -e "/__rs_default __g =/i return std::__linux_random_shuffle<$ops>(__first, __last, __linux_rand_below);" \
		-e "/for (--__last; /i return std::__linux_random_shuffle<$ops>(__first, __last, __rand);" \
		-e '/__d  = __last/a return std::__linux_shuffle<_IterOps<_AlgPolicy> >(__first, __d, __g), __last;' \
		__algorithm/shuffle.h
	sed -i -e '/^#include <__config>/a #include <__linux/sort.h>' -e 's/std::__sort_dispatch</std::__linux_sort</' \
		__algorithm/sort.h
	sed -i 's|return __sp / __base;|return __sp < __base ? __sp / __base : 1 - numeric_limits<_RealType>::epsilon() / 2;|' \
		__random/generate_canonical.h
	sed -i -e '/^\/\/ sqrt/a #include <__linux/complex.h>' \
		-e 's/return std::polar(std::sqrt(std::abs(__x)), .*/return std::__linux_sqrt(__x);/' \
		-e '/ pow(const complex<_Tp>& __x, const _Up& __y)/,/^}/s/pow(res.*/__linux_pow(result_type(__x), __y);/' complex
	# The results of mt19937 and minstd_rand have these types.
	sed -i -E '/(fast|FAST)(16|32)/s/(int|INT)(16|32)_/\164_/' ../../bits/stdint.h
	sed -i -E '/FAST(16|32)/s/"h?/"l/' ../../inttypes.h
	# A heap prefers the right one of two equal children, and does not count the element that a pop displaces.
	sed -i -E 's/__comp\(\*__child_i, (\*\(__child_i \+ difference_type\(1\)\))\)/!__comp(\1, *__child_i)/' \
		__algorithm/sift_down.h
	sed -i -E 's/(std::__floyd_sift_down.*__len)\)/__len == 2 ? __first : \1 - 1)/' __algorithm/pop_heap.h
)

add_headers() {
	local name
	cp -r "$here"/include/* root/include
	(cd "$here/additions" && find . -type f) | while read -r name; do
		cat "$here/additions/$name" >>"root/include/$name"
	done
	sed -i '1i #include <stddef.h>' root/include/wasi/libc-find-relpath.h
	sed -i '1i #include <__struct_timespec.h>' root/include/wasi/libc-nocwd.h
	# Before C++23, this header would define the macros of C, which break most of the C++ library.
	sed -i -e 's/ && _LIBCPP_STD_VER >= 23//' -e 's/^# *include <atomic>/extern "C++" {\n&\n}/' root/include/c++/v1/stdatomic.h
	sed -i '/error <atomic> is incompatible/d' root/include/c++/v1/atomic
	# The intrinsics accept any pointer that converts, but SIMDe's gathers demand one exact type.
	sed -i -E 's/(define SIMDE_CHECKED_REINTERPRET_CAST\(to, from, value\)) _Generic.*/\1 ((to) (value))/' root/include/simde/simde-common.h
	# SIMDe makes all three types vectors of int, so overloads would collide, and operators would treat floats as integers.
	sed -i -E -e 's/typedef v128_t (simde__m128[id]?);/typedef \1_element \1 __attribute__((__vector_size__(16), __may_alias__));/' \
		-e 's/simde__m128_element/float/' -e 's/simde__m128d_element/double/' -e 's/simde__m128i_element/long long/' \
		root/include/simde/x86/sse{,2}.h
	# SIMDe must not see the macros that announce SSE to the program, or it would use the instructions of x86.
	sed -i -E 's/\b__S+E[0-9_]*__\b/SIMDE_UNDEFINED&/g' root/include/simde/*.h root/include/simde/x86/*.h
	sed -i '1i #define SIMDE_FLOAT16_API SIMDE_FLOAT16_API_PORTABLE' root/include/simde/simde-f16.h
	add_aliases
	intrinsics mmintrin mmx
	intrinsics xmmintrin sse2 # GCC's header includes that of SSE2 too.
	intrinsics emmintrin sse2
	intrinsics pmmintrin sse3
	intrinsics tmmintrin ssse3
	intrinsics smmintrin sse4.2
	intrinsics nmmintrin sse4.2
	intrinsics immintrin avx2 fma
	intrinsics x86intrin avx2 fma
}

# alias_header HEADER OTHER... writes a header that only includes others.
alias_header() {
	mkdir -p "root/include/$(dirname "$1")"
	printf '#include <%s>\n' "${@:2}" >"root/include/$1"
}

add_aliases() {
	local name
	alias_header sys/syslog.h syslog.h
	alias_header sys/termios.h termios.h
	alias_header wait.h sys/wait.h
	alias_header linux/limits.h limits.h
	alias_header linux/param.h sys/param.h
	alias_header x86/popcntintrin.h nmmintrin.h
	for name in array functional memory tuple type_traits unordered_map unordered_set utility; do
		alias_header "c++/v1/tr1/$name" __linux/tr1.h
	done
	for name in cfloat cinttypes climits cmath cstdint cstdio cstdlib ctime; do
		alias_header "c++/v1/tr1/$name" "$name" __linux/tr1.h
	done
}

# intrinsics HEADER SET... writes a header that includes SIMDe's instruction sets.
intrinsics() {
	echo '#pragma once'
	echo '#define SIMDE_ENABLE_NATIVE_ALIASES'
	printf '#ifdef __cplusplus\nextern "C++" {\n#endif\n' # Eigen includes the header within extern "C".
	printf '#include <simde/x86/%s.h>\n' "${@:2}"
	printf '#ifdef __cplusplus\n}\n#endif\n'
	echo '#include <scalar_intrinsics.h>'
} >"root/include/x86/$1.h"

# Old programs declare main, srand and qsort wrongly or not at all. The linker can adapt a call to a different signature
# only if both sides are bitcode.
compile_library() {
	local file name
	local cc=(bash "$here/cc.sh" --sysroot=root -O2 -Wall -Werror -D_GNU_SOURCE -fwasm-exceptions
		-mllvm -wasm-enable-sjlj -msimd128 -mbulk-memory -mnontrapping-fptoint -msign-ext)
	cp -r "$here/libc" . # The objects must not depend on the path of the sources.
	for file in libc/*.c; do
		name=$(basename "$file" .c)
		case $name in
		start | main | random | qsort) "${cc[@]}" -flto -o "$name.o" -c "$file" ;;
		*) "${cc[@]}" -o "$name.o" -c "$file" ;;
		esac
	done
}

# merge_library adds the objects to libc.a, and removes the members that define the same symbols.
merge_library() {
	local object
	llvm-ar-19 x "$lib/libc-printscan-long-double.a"
	llvm-ar-19 x "$lib/libsetjmp.a"
	llvm-ar-19 x "$lib/libdl.a"
	llvm-ar-19 x "$lib/libwasi-emulated-signal.a" psignal.o strsignal.o
	llvm-nm-19 --extern-only --defined-only --just-symbol-name ./*.o >symbols.txt
	llvm-nm-19 --extern-only --defined-only --print-file-name --quiet "$lib/libc.a" |
		awk -F '[: ]' 'NR == FNR { ours[$0]; next } $NF in ours { print $2 }' symbols.txt - | sort -u |
		xargs llvm-ar-19 dD "$lib/libc.a"
	for object in *.o; do mv "$object" "shardy-$object"; done
	llvm-ar-19 qsD "$lib/libc.a" ./*.o
}

# Makefiles name these libraries, whose content is in libc.a or libc++.a.
add_empty_libraries() {
	local name
	for name in atomic c++abi c++fs dl gcc gcc_s gomp nsl omp stdc++ stdc++fs supc++ setjmp c-printscan-long-double \
		crypt m pthread resolv rt util xnet wasi-emulated-{getpid,mman,process-clocks,pthread,signal}; do
		echo '!<arch>' >"$lib/lib$name.a"
	done
	mkdir root/lib/pkgconfig
	printf 'Name: zlib\nDescription: zlib\nVersion: 1.3.1\nLibs: -lz\n' >root/lib/pkgconfig/zlib.pc
}

reveal_declarations
match_gcc
add_headers
compile_library
merge_library
add_empty_libraries
