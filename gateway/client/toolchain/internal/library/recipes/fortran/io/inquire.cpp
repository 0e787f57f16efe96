// This file implements INQUIRE. flang's code asks for one specifier at a time, so each gets an inquiry of its own.
#include "statement.h"

extern "C" void _gfortran_st_inquire(st_parameter_inquire *);

namespace Fortran::runtime::io {

// Ask runs an inquiry with the flags of one specifier. libgfortran has two words of them.
static bool Ask(Cookie io, GFC_INTEGER_4 flags, GFC_INTEGER_4 flags2) {
  if (!io->IsOk()) return false;
  flags |= flags2 ? IOPARM_INQUIRE_HAS_FLAGS2 : 0;
  io->common.flags |= flags;
  io->inquire.flags2 = flags2;
  _gfortran_st_inquire(&io->inquire);
  io->common.flags &= ~flags;
  return io->IsOk();
}

// The variable keeps its value if the specifier is undefined.
template <typename Field>
static bool AskInteger(Cookie io, Field *&field, GFC_INTEGER_4 flags, GFC_INTEGER_4 flags2, void *variable, int bytes) {
  auto value{static_cast<Field>(LoadInteger(variable, bytes))};
  field = &value;
  bool ok{Ask(io, flags, flags2)};
  StoreInteger(variable, bytes, value);
  return ok;
}

[[noreturn]] static void RefuseSpecifier(Cookie io) { io->terminator().Crash("INQUIRE has a specifier that gfortran lacks"); }

#define FIRST_WORD(FLAG) IOPARM_INQUIRE_HAS_##FLAG, 0
#define SECOND_WORD(FLAG) 0, IOPARM_INQUIRE_HAS_##FLAG

#define TEXT(keyword, field, flags)     \
  case HashInquiryKeyword(keyword):     \
    io->inquire.field = variable;       \
    io->inquire.field##_len = length;   \
    return Ask(io, flags)

#define INTEGER(keyword, field, flags) \
  case HashInquiryKeyword(keyword):    \
    return AskInteger(io, io->inquire.field, flags, &variable, bytes)

extern "C" {

Cookie IODEF(BeginInquireUnit)(ExternalUnit unit, const char *sourceFile, int sourceLine) {
  return IoStatementState::Begin(IoStatementState::Kind::Inquire, unit, sourceFile, sourceLine);
}

Cookie IODEF(BeginInquireFile)(const char *path, std::size_t length, const char *sourceFile, int sourceLine) {
  Cookie io{IONAME(BeginInquireUnit)(0, sourceFile, sourceLine)};
  io->common.flags |= IOPARM_INQUIRE_HAS_FILE;
  io->inquire.file = io->Keep(path, length);
  io->inquire.file_len = length;
  return io;
}

bool IODEF(InquireCharacter)(Cookie io, InquiryKeywordHash keyword, char *variable, std::size_t length) {
  switch (keyword) {
    TEXT("ACCESS", access, FIRST_WORD(ACCESS));
    TEXT("ACTION", action, FIRST_WORD(ACTION));
    TEXT("ASYNCHRONOUS", asynchronous, SECOND_WORD(ASYNCHRONOUS));
    TEXT("BLANK", blank, FIRST_WORD(BLANK));
    TEXT("CARRIAGECONTROL", cc, SECOND_WORD(CC));
    TEXT("CONVERT", convert, FIRST_WORD(CONVERT));
    TEXT("DECIMAL", decimal, SECOND_WORD(DECIMAL));
    TEXT("DELIM", delim, FIRST_WORD(DELIM));
    TEXT("DIRECT", direct, FIRST_WORD(DIRECT));
    TEXT("ENCODING", encoding, SECOND_WORD(ENCODING));
    TEXT("FORM", form, FIRST_WORD(FORM));
    TEXT("FORMATTED", formatted, FIRST_WORD(FORMATTED));
    TEXT("NAME", name, FIRST_WORD(NAME));
    TEXT("PAD", pad, FIRST_WORD(PAD));
    TEXT("POSITION", position, FIRST_WORD(POSITION));
    TEXT("READ", read, FIRST_WORD(READ));
    TEXT("READWRITE", readwrite, FIRST_WORD(READWRITE));
    TEXT("ROUND", round, SECOND_WORD(ROUND));
    TEXT("SEQUENTIAL", sequential, FIRST_WORD(SEQUENTIAL));
    TEXT("SIGN", sign, SECOND_WORD(SIGN));
    TEXT("STREAM", iqstream, SECOND_WORD(IQSTREAM));
    TEXT("UNFORMATTED", unformatted, FIRST_WORD(UNFORMATTED));
    TEXT("WRITE", write, FIRST_WORD(WRITE));
  }
  RefuseSpecifier(io);
}

bool IODEF(InquireLogical)(Cookie io, InquiryKeywordHash keyword, bool &variable) {
  constexpr int bytes{sizeof variable};
  switch (keyword) {
    INTEGER("EXIST", exist, FIRST_WORD(EXIST));
    INTEGER("NAMED", named, FIRST_WORD(NAMED));
    INTEGER("OPENED", opened, FIRST_WORD(OPENED));
  case HashInquiryKeyword("PENDING"):
    return IONAME(InquirePendingId)(io, 0, variable);
  }
  RefuseSpecifier(io);
}

bool IODEF(InquirePendingId)(Cookie, AsynchronousId, bool &variable) {
  variable = false; // Every transfer is synchronous.
  return true;
}

bool IODEF(InquireInteger64)(Cookie io, InquiryKeywordHash keyword, std::int64_t &variable, int bytes) {
  switch (keyword) {
    INTEGER("NEXTREC", nextrec, FIRST_WORD(NEXTREC));
    INTEGER("NUMBER", number, FIRST_WORD(NUMBER));
    INTEGER("POS", strm_pos_out, FIRST_WORD(STRM_POS_OUT));
    INTEGER("RECL", recl_out, FIRST_WORD(RECL_OUT));
    INTEGER("SIZE", size, SECOND_WORD(SIZE));
  }
  RefuseSpecifier(io);
}

} // extern "C"
} // namespace Fortran::runtime::io
