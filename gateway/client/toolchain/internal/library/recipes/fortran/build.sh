# shellcheck shell=bash disable=SC2154
# This is flang's runtime, changed to behave as gfortran's does. The directory "runtime" has our additions.

# The source of the edits is pinned, so each of them finds its line.
match_gfortran() (
	cd flang/runtime || exit
	# List-directed output has gfortran's widths and digits, and no limit on the length of a line.
	sed -i -E -e 's/(LineLengthLimit\{|LineLengthLimit = )79/\1 1 << 30/' -e 's/noStopMessage\{false/noStopMessage{true/' environment.{h,cpp}
	sed -i -e '/^#include "edit-output.h"/a #include "shardy/output.h"' \
		-e '/RT_API_ATTRS EditIntegerOutput(IoStatementState &io/,/^}/s/edit.width.value_or(0)/IntegerWidth(edit, KIND)/' \
		-e '/^    leadingSpaces = 1;/d' \
		-e '/^  const DataEdit \*editPtr{&edit};/i if (DiffersInGfortran(edit, x_)) return EmitAsGfortran(io_, edit, x_);' edit-output.cpp
	sed -i -e '/^#include "edit-output.h"/a #include "shardy/output.h"' \
		-e '/if (!RealOutputEditing<KIND>{io, x\[0\]}.Edit(rEdit) ||/{N;s/.*/if (!EmitComplex<KIND>(io, x[0], x[1])) {/}' descriptor-io.h
	sed -i -e '/^#include "edit-output.h"/a #include "shardy/output.h"' \
		-e '/return RealOutputEditing<KIND>{io, re}.Edit(rEdit) &&/{N;s/.*/return EmitComplex<KIND>(io, re, im);/}' io-api-minimal.cpp
	sed -i -e '/^#include "edit-input.h"/a #include "shardy/input.h"' \
		-e '/^RT_API_ATTRS bool EditIntegerInput(/,/^}/s/^  char sign{/if (RefusesField(io, edit)) return false; &/' \
		-e '/^RT_API_ATTRS bool EditCommonRealInput(/,/^}/s/^  if (TryFastPath/if (RefusesField(io, edit)) return false; &/' edit-input.cpp
	# A namelist with unquoted strings could not be read back.
	sed -i "/^bool IODEF(OutputNamelist)/,/^}/s/.*inNamelist = true;/& if (!io.mutableModes().delim) io.mutableModes().delim = '\"';/" \
		namelist.cpp
	# Each statement passes its standard output to that of C, so both keep their order. The standard input can be rewound.
	sed -i -e '/^#include "file.h"/a #include <cstdio>' \
		-e 's/isTerminal_ = IsATerminal(fd_) == 1;/isTerminal_ = fd != 0;/' \
		-e '/^void OpenFile::Predefine/,/^}/s/mayPosition_ = false/mayPosition_ = fd == 0 \&\& ::lseek(fd, 0, SEEK_CUR) == 0/' \
		-e '/^std::size_t OpenFile::Write(/,/^}/s/::write(/fd_ == 1 ? (std::fwrite(buffer, bytes, 1, stdout) ? long(bytes) : -1) : &/' file.cpp
	sed -i 's/^  std::abort();/std::fflush(stdout); &/' terminator.cpp
	# A unit can be opened again with the same file and an unknown status.
	sed -i 's/\*status != OpenStatus::Old/& \&\& *status != OpenStatus::Unknown/' external-unit.cpp
	sed -i 's/setsid()/-1/' execute.cpp # It follows a fork, which fails.
	# A program may have procedures of its own with these names. flush.cpp has a flush whose argument is optional.
	sed -i -e '/^void FORTRAN_PROCEDURE_NAME(flush)/,/^}/d' -e 's/^[a-z].* FORTRAN_PROCEDURE_NAME/__attribute__((weak)) &/' extensions.cpp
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
	archive gfortran "$flags" flang/runtime/{,shardy/}*.c
	compiler=c++ archive gfortran "$cxx" flang/lib/Decimal/*.cpp flang/runtime/shardy/*.cpp \
		flang/runtime/!(random|findloc|matmul|matmul-transpose|extrema|reduce).cpp \
		flang/runtime/Float128Math/{exponent,fraction,mod-real,modulo-real,nearest,norm2,rrspacing,scale,set-exponent,spacing}.cpp
	compiler=c++ archive gfortran "$cxx -O1" flang/runtime/{extrema,reduce}.cpp
	compiler=c++ archive gfortran "$cxx -O0" flang/runtime/matmul{,-transpose}.cpp
}

unpack llvm-toolchain-19 '*/flang/'{runtime,include,lib/Decimal,LICENSE.TXT}
cp -r "$here/runtime" flang/runtime/shardy
match_gfortran
speed_up_assignments
split_matmul
compile
notice flang/LICENSE.TXT
