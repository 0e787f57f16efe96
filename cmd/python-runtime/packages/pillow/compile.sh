#!/usr/bin/env bash
# Compiles Pillow with zlib and libjpeg-turbo, as ../package.sh describes.
# shellcheck source=cmd/python-runtime/packages/package.sh
. "$(dirname "$0")/../package.sh"

# A call through a pointer of another function type traps in WebAssembly, so such casts must not compile.
flags=("-I$here" -I../jpeg "-I$objects/zlib" -DHAVE_LIBJPEG -DHAVE_LIBZ '-DPILLOW_VERSION="11.1.0"' -fwrapv
	-Werror=cast-function-type -Wno-cast-function-type-strict)

jpeg_files=(jc{apimin,apistd,coefct,color,dctmgr,huff,init,mainct,marker,master,omapi,param,phuff,prepct,sample}
	jd{apimin,apistd,arith,coefct,color,dctmgr,huff,input,mainct,marker,master,merge,phuff,postct,sample}
	j{f,i}dct{flt,fst,int} jidctred jaricom jerror jquant{1,2} jutils jmem{mgr,nobs})

# This replaces CMake, which the build would need for nothing else.
configure_jpeg() {
	local name
	for name in jconfig jconfigint jversion; do
		sed -E -e 's/#cmakedefine (D_ARITH_CODING_SUPPORTED|HAVE_BUILTIN_CTZL)/#define \1/; /#cmakedefine/d' \
			-e 's/@VERSION@/2.1.5/; s/@LIBJPEG_TURBO_VERSION_NUMBER@/2001005/; s/@JPEG_LIB_VERSION@/62/' \
			-e 's/@BITS_IN_JSAMPLE@/8/; s/@SIZE_T@/4/; s/@INLINE@/inline/; s/@[A-Z_]+@//' \
			"jpeg/$name.h.in" >"jpeg/$name.h"
	done
}

# compile_jpeg compiles all code that can be on the stack between setjmp and longjmp. unwind.c explains the method.
compile_jpeg() {
	local file
	printf '%s.c\n' "${jpeg_files[@]/#/../jpeg/}" ../jpeg/jsimd_none ../source/src/libImaging/Jpeg{De,En}code |
		compile_each "${flags[@]}" -DImagingJpegDecode=decode_jpeg -DImagingJpegEncode=encode_jpeg -S
	for file in *.s; do
		awk -f "$here/unwind.awk" "$file" |
			llvm-mc-19 --triple=wasm32-wasi -mattr=+nontrapping-fptoint,+reference-types,+sign-ext \
				--no-type-check --filetype=obj -o "${file%.s}.o"
	done
}

# Except.c defines functions that _imaging.c has too.
compile_pillow() {
	printf '%s\n' "$here/unwind.c" ../source/src/{_imaging{,math,morph},decode,encode,map,outline,path,libImaging/*}.c |
		grep -Ev '/(Except|JpegDecode|JpegEncode)\.c$' | compile_each "${flags[@]}" -I../source/src/libImaging -c
}

unpack source pillow
unpack jpeg libjpeg-turbo
apply_patches source
configure_jpeg
add_notice "Pillow, modified for Shardy" <source/LICENSE
add_notice libjpeg-turbo <jpeg/LICENSE.md
add_notice "This software is based in part on the work of the Independent JPEG Group" <jpeg/README.ijg
install -D -m 644 -t site/PIL source/src/PIL/*.py
printf 'PIL.%s\n' _imaging{,math,morph} >modules.txt

mkdir build
cd build
compile_jpeg
compile_pillow
llvm-ar-19 qcsD ../package.a ./*.o
