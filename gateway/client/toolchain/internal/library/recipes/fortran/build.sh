# shellcheck shell=bash disable=SC2154
# This is flang's runtime, with libgfortran in place of its input and output. The directory "io" connects the two, "libgfortran" has
# what that library needs of its platform, and "runtime" has our additions to flang's.

# libgfortran's configure script would need a Fortran compiler for the target, so its results are stated here.
configure_libgfortran() (
	cd libgfortran || exit
	cp "$here"/libgfortran/* .
	install -D gthr.h ../libgcc/gthr.h
	define HAVE_{ACCESS,ATOMIC_FETCH_ADD,FTRUNCATE,MKSTEMP,SNPRINTF,VSNPRINTF,STRNDUP,STRNLEN,STRTOF,STRTOLD,WRITEV,PTRDIFF_T} \
		HAVE_{UNISTD_H,SYS_TYPES_H,SYS_UIO_H,UNLINK_OPEN_FILE,WORKING_STAT,NEWLOCALE,FREELOCALE,USELOCALE,STRERROR_L} >config.h
	echo '#include <stdint.h>' >gstdint.h
	: >c99_protos.h
	local kind type
	for kind in 1 2 4 8 16; do
		type=$([[ $kind == 16 ]] && echo __int128_t || echo "int$((8 * kind))_t")
		echo "typedef $type GFC_INTEGER_$kind, GFC_LOGICAL_$kind; typedef ${type/int/uint} GFC_UINTEGER_$kind;"
		define HAVE_GFC_{INTEGER,LOGICAL}_$kind
	done >kinds.h
	for type in 4=float 8=double '16=long double'; do
		kind=${type%=*}
		echo "typedef ${type#*=} GFC_REAL_$kind; typedef _Complex ${type#*=} GFC_COMPLEX_$kind;"
		define HAVE_GFC_{REAL,COMPLEX}_"$kind"
	done >>kinds.h
	define GFC_INTEGER_LARGEST=GFC_INTEGER_16 GFC_UINTEGER_LARGEST=GFC_UINTEGER_16 GFC_REAL_LARGEST=GFC_REAL_16 \
		GFC_REAL_16_IS_LONG_DOUBLE GFC_DEFAULT_CHAR=1 GFC_REAL_4_LITERAL_SUFFIX=f GFC_REAL_16_LITERAL_SUFFIX=l \
		GFC_REAL_4_DIGITS=24 GFC_REAL_8_DIGITS=53 GFC_REAL_16_DIGITS=113 GFC_REAL_{4,8,16}_RADIX=2 \
		GFC_REAL_4_HUGE=FLT_MAX GFC_REAL_8_HUGE=DBL_MAX GFC_REAL_16_HUGE=LDBL_MAX >>kinds.h

	# The source of the edits is pinned, so each of them finds its line. These call the functions of system.cpp.
	sed -i -E 's/^#define gfc_(strto(f|d|ld)) strto.*/__typeof(\1) shardy_\1;\n#define gfc_\1 shardy_\1/' libgfortran.h
	sed -i -e '/^#include <errno.h>/a int shardy_linux_errno(int);' -e 's/? errno : family/? shardy_linux_errno(errno) : family/' runtime/error.c
	# The standard output has no buffer of its own, so it keeps its order with that of C, and is complete if the program traps.
	sed -i -e '/^#include <errno.h>/a bool shardy_is_standard_output(const struct stat *);' \
		-e 's/^  if (S_ISREG (statbuf.st_mode)$/& \&\& !shardy_is_standard_output(\&statbuf)/' io/unix.c
)

adapt_flang() (
	cd flang/runtime || exit
	cp -r "$here/runtime" shardy
	cp -r "$here/io" shardy-io
	rm {buffer,connection,descriptor-io,edit-{in,out}put,{ex,in}ternal-unit,file,format,io-*,iostat,namelist,pseudo-unit,stop,unit*}.cpp
	sed -i 's/setsid()/-1/' execute.cpp # It follows a fork, which fails.
	sed -i 's/^  std::int64_t strLen{StringLength(buf)};/FillWithSpaces(cwd); &/' command.cpp # getcwd would keep the rest of its variable.
	# flang's extensions get names like those of extensions.c. That has an access with the right order of parameters, and
	# statement.cpp a flush whose argument is optional.
	sed -i -E '/^[a-z].* FORTRAN_PROCEDURE_NAME\((flush|access)\)/,/^}/d' extensions.cpp
	sed -i 's/name##_$/gfortran_extension_##name/' ../include/flang/Runtime/extensions.h
)

# The runtime also copies each section that is passed to an array without a descriptor, and copies it back.
speed_up_assignments() {
	sed -i -e '/^#include "tools.h"/a #include "shardy/assignment.h"' \
		-e '/^void RTDEF(Assign)(/,/^}/s/^  Terminator terminator/if (TryCopy(to, from)) return; &/' \
		-e 's/^  RTNAME(AssignTemporary)(temp, var,/if (!var.Addendum() \&\& !temp.Allocate() \&\& TryCopy(temp, var)) return; &/' \
		-e '/^void RTDEF(CopyOutAssign)(/,/^}/s/if (var)/if (var \&\& !TryCopy(*var, temp))/' \
		-e 's|} else { // elemental copies|} else if (!TryCopy(to, from)) { //|' flang/runtime/assign.cpp
}

# matmul has a function for each of 170 pairs of types. Only the usual pairs are optimised, which saves a minute.
split_matmul() {
	local instances=flang/include/flang/Runtime/matmul-instances.inc name
	local usual='macro\((Integer, 4, Integer, 4|(Real|Complex), 4, (Real|Complex), 4|(Real|Complex), 8, (Real|Complex), 8)\)'
	grep -oE "$usual" $instances | sed 's/macro/MATMUL_INSTANCE/' >flang/runtime/usual.inc
	sed -i -E "s/$usual//" $instances
	for name in flang/runtime/matmul{,-transpose}; do
		sed -i '/^#define MATMUL_DIRECT_INSTANCE/,/^$/c #define MATMUL_DIRECT_INSTANCE(...)' "$name.cpp" # flang never calls these.
		sed 's,flang/Runtime/matmul-instances.inc,usual.inc,' "$name.cpp" >"$name-usual.cpp"
	done
}

compile() {
	local flags="-DNDEBUG -DFLANG_LITTLE_ENDIAN=1 -D_GNU_SOURCE -D_POSIX_SOURCE -Iflang/include -Iflang/runtime"
	local cxx="$flags -std=c++17 -fno-rtti -fno-exceptions"
	echo '#define HAVE_STRERROR_R 1' >flang/runtime/config.h
	archive gfortran "-D_GNU_SOURCE -Ilibgfortran -Ilibgfortran/io" libgfortran/io/!(transfer128).c libgfortran/intrinsics/string_intrinsics.c \
		libgfortran/runtime/{compile_options,environ,error,main,memory,stop,string}.c
	compiler=c++ archive gfortran "$cxx -Ilibgfortran" flang/runtime/shardy-io/*.cpp libgfortran/system.cpp
	archive gfortran "$flags" flang/runtime/{,shardy/}*.c
	compiler=c++ archive gfortran "$cxx" flang/lib/Decimal/*.cpp flang/runtime/shardy/*.cpp \
		flang/runtime/!(random|findloc|matmul|matmul-transpose|extrema|reduce).cpp \
		flang/runtime/Float128Math/{exponent,fraction,mod-real,modulo-real,nearest,norm2,rrspacing,scale,set-exponent,spacing}.cpp
	compiler=c++ archive gfortran "$cxx -O1" flang/runtime/{extrema,reduce}.cpp
	compiler=c++ archive gfortran "$cxx -O0" flang/runtime/matmul{,-transpose}.cpp
}

unpack llvm-toolchain-19 '*/flang/'{runtime,include,lib/Decimal,LICENSE.TXT}
# shellcheck disable=SC1091
. "$here/gcc.sh"
unpack_gcc libgfortran gcc/fortran/libgfortran.h COPYING3 COPYING.RUNTIME
configure_libgfortran
adapt_flang
speed_up_assignments
split_matmul
compile
notice flang/LICENSE.TXT COPYING.RUNTIME COPYING3
