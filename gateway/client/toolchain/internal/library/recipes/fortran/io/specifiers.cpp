// This file collects the specifiers of statements. libgfortran checks them when the statement runs.
#include "statement.h"

namespace Fortran::runtime::io {

using Kind = IoStatementState::Kind;

static bool Set(Cookie io, int flag, char *&field, gfc_charlen_type &fieldLength, const char *text, std::size_t length) {
  io->common.flags |= flag;
  field = io->Keep(text, length);
  fieldLength = length;
  return true;
}

#define SET(parameters, field, flag) Set(io, flag, io->parameters.field, io->parameters.field##_len, text, length)
#define DEFINE_SETTER(Name, action) \
  bool IODEF(Set##Name)(Cookie io, const char *text, std::size_t length) { return action; }

// A mode is a specifier of OPEN, READ and WRITE.
#define DEFINE_MODE(Name, field, FLAG) \
  DEFINE_SETTER(Name, io->kind == Kind::Open ? SET(open, field, IOPARM_OPEN_HAS_##FLAG) : SET(transfer, field, IOPARM_DT_HAS_##FLAG))

extern "C" {

DEFINE_MODE(Asynchronous, asynchronous, ASYNCHRONOUS)
DEFINE_MODE(Blank, blank, BLANK)
DEFINE_MODE(Decimal, decimal, DECIMAL)
DEFINE_MODE(Delim, delim, DELIM)
DEFINE_MODE(Pad, pad, PAD)
DEFINE_MODE(Round, round, ROUND)
DEFINE_MODE(Sign, sign, SIGN)

DEFINE_SETTER(Access, SET(open, access, IOPARM_OPEN_HAS_ACCESS))
DEFINE_SETTER(Action, SET(open, action, IOPARM_OPEN_HAS_ACTION))
DEFINE_SETTER(Advance, SET(transfer, advance, IOPARM_DT_HAS_ADVANCE))
DEFINE_SETTER(Carriagecontrol, SET(open, cc, IOPARM_OPEN_HAS_CC))
DEFINE_SETTER(Convert, SET(open, convert, IOPARM_OPEN_HAS_CONVERT))
DEFINE_SETTER(Encoding, SET(open, encoding, IOPARM_OPEN_HAS_ENCODING))
DEFINE_SETTER(File, SET(open, file, IOPARM_OPEN_HAS_FILE))
DEFINE_SETTER(Form, SET(open, form, IOPARM_OPEN_HAS_FORM))
DEFINE_SETTER(Position, SET(open, position, IOPARM_OPEN_HAS_POSITION))
DEFINE_SETTER(Status, io->kind == Kind::Open ? SET(open, status, IOPARM_OPEN_HAS_STATUS) : SET(close, status, IOPARM_CLOSE_HAS_STATUS))

bool IODEF(SetRecl)(Cookie io, std::size_t length) {
  io->common.flags |= IOPARM_OPEN_HAS_RECL_IN;
  io->open.recl_in = length;
  return true;
}

bool IODEF(SetRec)(Cookie io, std::int64_t record) {
  io->common.flags |= IOPARM_DT_HAS_REC;
  io->transfer.rec = record;
  return true;
}

bool IODEF(SetPos)(Cookie io, std::int64_t position) {
  io->common.flags |= IOPARM_DT_HAS_POS;
  io->transfer.pos = position;
  return true;
}

} // extern "C"
} // namespace Fortran::runtime::io
