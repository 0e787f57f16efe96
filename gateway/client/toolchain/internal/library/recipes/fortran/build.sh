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
	# A format that ends with $ stays on its line when it is used again for more items.
	sed -i "/implied \/ before rightmost/s/context/if (format_[offset_ - 2] != '\$') &/" format-implementation.h
	# A namelist with unquoted strings could not be read back.
	sed -i "/^bool IODEF(OutputNamelist)/,/^}/s/.*inNamelist = true;/& if (!io.mutableModes().delim) io.mutableModes().delim = '\"';/" \
		namelist.cpp
	# Each statement passes its standard output to that of C, so both keep their order. The standard input can be rewound.
	sed -i -e '/^#include "file.h"/a #include <cstdio>' \
		-e 's/isTerminal_ = IsATerminal(fd_) == 1;/isTerminal_ = fd != 0;/' \
		-e '/^void OpenFile::Predefine/,/^}/s/mayPosition_ = false/mayPosition_ = fd == 0 \&\& ::lseek(fd, 0, SEEK_CUR) == 0/' \
		-e '/^std::size_t OpenFile::Write(/,/^}/s/::write(/fd_ == 1 ? (std::fwrite(buffer, bytes, 1, stdout) ? long(bytes) : -1) : &/' file.cpp
	sed -i 's/^  std::abort();/std::fflush(stdout); &/' terminator.cpp
	sed -i 's/setsid()/-1/' execute.cpp # It follows a fork, which fails.
	# A program may have procedures of its own with these names. flush.cpp has a flush whose argument is optional.
	sed -i -e '/^void FORTRAN_PROCEDURE_NAME(flush)/,/^}/d' -e 's/^[a-z].* FORTRAN_PROCEDURE_NAME/__attribute__((weak)) &/' extensions.cpp
)

match_gfortran_input() (
	cd flang/runtime || exit
	sed -i -e '/^#include "edit-input.h"/a #include "shardy/input.h"' \
		-e '/^RT_API_ATTRS bool EditIntegerInput(/,/^}/s/^  char sign{/if (RefusesField(io, edit)) return false; &/' \
		-e '/^RT_API_ATTRS bool EditCommonRealInput(/,/^}/s/^  if (TryFastPath/if (RefusesField(io, edit)) return false; &/' edit-input.cpp
	# A word may be longer than its variable, and may start with a parenthesis, which flang takes for that of a complex number.
	sed -i -e '/^  \/\/ Undelimited list-directed character input/,/^  }/c ReadWord(io, edit, x, length);' \
		-e '/^RT_API_ATTRS bool EditCharacterInput(/,/^}/s/^  case DataEdit::ListDirected:/\
			case DataEdit::ListDirectedRealPart: UnreadParenthesis(io); &/' edit-input.cpp
	sed -i '/bool inNamelistSequence() const/a void CancelComplex() { realPart_ = false; }' io-stmt.h
	# A value also ends at a semicolon, at a line end within a string, and at a comment of a namelist.
	sed -i "/^static inline RT_API_ATTRS bool IsCharValueSeparator(/,/^}/s/^  return .*/return EndsValue(edit, ch) ||/" edit-input.cpp
	sed -i -e '/^#include "io-stmt.h"/a #include "shardy/input.h"' \
		-e '/check for separators/a if (EndsValue(edit, *next)) return Fortran::common::nullopt;' \
		-e "s/\*ch == comma/(& || *ch == ';')/" io-stmt.cpp
	sed -i -e "/^    while (!ch || /c for (bool inComment{false};\\
			!ch || inComment || *ch == ' ' || (*ch >= '\\\\t' \&\& *ch <= '\\\\r') || (inNamelist \&\& *ch == '!');) {" \
		-e "/^      if (ch && (\*ch == ' '/c inComment = ch \&\& *ch != '\\\\n' \&\& (inComment || *ch == '!'); if (ch) {" io-stmt.h
	# A real number that is too large is infinite. A comma ends a logical field.
	sed -i -e '/SignalError(IostatRealInputOverflow)/,+1d' \
		-e "s/io.HandleRelativePosition(\*remaining);/while (io.NextInField(remaining, edit).value_or(',') != ',') {}/" edit-input.cpp
	# The end of a short record ends the field. Its padding would count as zeros with BZ, and would displace the text with a wide A.
	sed -i '/if (CheckForEndOfRecord(0)) { \/\/ do padding/,+2c if (CheckForEndOfRecord(0)) { *remaining = 0;' io-stmt.cpp
	sed -i '/skipChars = remainingChars/c remainingChars = TrimWidth(io, remainingChars, lengthChars);\
		skipChars = std::clamp(RestOfRecord(io).size(), lengthChars, remainingChars) - lengthChars;' edit-input.cpp
	# A stream's last line is read even if it has no newline.
	sed -i 's/^ *connection.unterminatedRecord/& \&\& !afterReading \&\&\
		!get_if<FormattedIoStatementState<Direction::Input>>()->GetEditDescriptorChars()/' io-stmt.cpp
	# Any text may precede a namelist. An item may have no value, and any number of separators may follow it.
	sed -i -e '/^#include "namelist.h"/a #include "shardy/input.h"' \
		-e '/Extension: comment lines without/,+4c { io.HandleRelativePosition(byteCount); next = io.GetNextNonBlank(byteCount);' \
		-e '/NAMELIST input group has no name/,+1c continue;' -e '/^    SkipNamelistGroup(io);/d' \
		-e "/^    if (!next || \*next == '\/'/i if (next == comma || next == U';') { io.HandleRelativePosition(byteCount); continue; }" \
		-e '/Read the values into the descriptor/i if (StartsNamelistItem(io)) continue;' \
		-e '/\*useDescriptor.*)) {$/{/Input/s/) {$/ \&\& handler.InError()) {/}' namelist.cpp
)

match_gfortran_files() (
	cd flang/runtime || exit
	# flang deletes the file if an OPEN fails, as with status='new', and keeps the unit with the options of that OPEN.
	sed -i -e '/Release the new unit on failure/,+2c unit().CloseUnit(CloseStatus::Keep, *this);' \
		-e '/^int OpenStatementState::EndIoStatement/,/^}/s/^  return .*/\
			auto *failed{!wasExtant_ \&\& InError() ? unit().LookUpForClose(unit().unitNumber()) : nullptr};\
			int result{ExternalIoStatementBase::EndIoStatement()}; if (failed) failed->DestroyClosed(); return result;/' io-stmt.cpp
	# A file is not created to be read. flang does not record the position of a file that it has opened.
	sed -i -e 's/if (status != OpenStatus::Old/& \&\& action != Action::Read/' \
		-e 's/^  openPosition_ = position;/position_ = position == Position::Append ? knownSize_.value_or(0) : 0; &/' file.cpp
	# A unit can be opened again, with the same file at another position or with another file. Two units can share a file.
	sed -i -e 's/\*status != OpenStatus::Old/& \&\& *status != OpenStatus::Unknown/' \
		-e '/^      newPath.reset();/a if (position != Position::AsIs \&\& mayPosition()) { Rewind(handler); FlushOutput(handler); }\
			if (position == Position::Append \&\& mayPosition()) SetPosition(knownSize().value_or(0), handler);' \
		-e '/^    impliedClose = true;/a access = Access::Sequential; isUnformatted.reset(); recordLength.reset(); leftTabLimit.reset();\
			anyWriteSinceLastPositioning_ = beganReadingRecord_ = false; SetPosition(0, handler);' \
		-e 's/if (newPath.get() && newPathLength > 0)/if (false)/' external-unit.cpp
	sed -i -E -e '/^bool IODEF\(Set(Action|Recl)\)/,/^}/s/open->wasExtant\(\)/false/' \
		-e 's/open->unit\(\).openRecl = n;/& open->hasRecl = true;/' \
		-e 's/^ *io.mutableModes\(\)(\..*;)$/& if (auto *open{io.get_if<OpenStatementState>()}) open->givenModes\1/' io-api.cpp
	sed -i '/bool wasExtant() const/a bool hasRecl{false}; MutableModes givenModes;' io-stmt.h
	sed -i '/existing unit was closed/a unit().modes = givenModes; if (!hasRecl) unit().openRecl.reset();' io-stmt.cpp
	# flang numbers appended records from just below the largest integer, which overflows. A stream can be written at its end.
	sed -i -e 's|::max() - 2;|::max() / 2;|' \
		-e '/^      direction_ = Direction::Output;/a if (access == Access::Stream) endfileRecordNumber.reset();' external-unit.cpp
	# Closing a formatted stream ends its last line. A write that does not advance keeps the rest of the stream.
	sed -i '/^void ExternalFileUnit::CloseUnit(/a if (access == Access::Stream \&\& leftTabLimit \&\& direction_ == Direction::Output) {\
		bool truncates{impliedEndfile_}; AdvanceRecord(handler); impliedEndfile_ = truncates; }' external-unit.cpp
	sed -i -e '/A backwards POS= implies truncation/i leftTabLimit.reset();' \
		-e '/^void ExternalFileUnit::Rewind(/a if (access == Access::Stream) leftTabLimit.reset();' unit.cpp
	# BACKSPACE accepts a last line without a newline. With direct access, the last record may be short, and a missing one is an error.
	sed -i -e '/SignalError(IostatMissingTerminator)/d' \
		-e '/^bool ExternalFileUnit::BeginReadingRecord(/,/^}/{s/got >= need/got > recordOffsetInFrame_/
			s/HitEndOnRead(handler)/handler.SignalError("The record does not exist")/}' unit.cpp
	# A read that meets the end of a stream delivers the remaining bytes, and stays at the end.
	sed -i '/^bool ExternalFileUnit::Receive(/,/^}/s/^    HitEndOnRead/if (access == Access::Stream) {\
		if (got > need - bytes) std::memcpy(data, Frame() + (need - bytes), got - (need - bytes));\
		SetPosition(frameOffsetInFile_ + got, handler); } &/' unit.cpp
	sed -i 's/result = badUnitNumber();/result = -1;/' io-stmt.cpp # A unit without a file has no number.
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
match_gfortran_input
match_gfortran_files
speed_up_assignments
split_matmul
compile
notice flang/LICENSE.TXT
