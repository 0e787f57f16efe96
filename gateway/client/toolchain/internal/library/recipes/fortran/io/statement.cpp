// This file begins, runs and ends statements.
#include "statement.h"
#include "environment.h"

extern "C" {
void _gfortran_st_read(st_parameter_dt *), _gfortran_st_read_done(st_parameter_dt *);
void _gfortran_st_write(st_parameter_dt *), _gfortran_st_write_done(st_parameter_dt *);
void _gfortran_st_iolength(st_parameter_dt *), _gfortran_st_iolength_done(st_parameter_dt *);
void _gfortran_st_open(st_parameter_open *), _gfortran_st_close(st_parameter_close *);
void _gfortran_st_backspace(st_parameter_filepos *), _gfortran_st_endfile(st_parameter_filepos *);
void _gfortran_st_rewind(st_parameter_filepos *), _gfortran_st_flush(st_parameter_filepos *);
void _gfortran_flush_i4(const int *unit);

// A main program that is compiled with -std=legacy defines this as 1; see fortran_listing.go of package toolchain.
__attribute__((weak)) char __shardy_fortran_is_legacy;

// This is gfortran's subroutine flush, whose unit is optional.
void gfortran_extension_flush(const int *unit) { _gfortran_flush_i4(unit); }
}

namespace Fortran::runtime::io {

using Kind = IoStatementState::Kind;

// SetOptions gives libgfortran the options that gfortran's main program would.
static void SetOptions() {
  compile_options.allow_std = ~0;
  if (__shardy_fortran_is_legacy) compile_options.warn_std = 0;
  Convert order{executionEnvironment.conversion};
  compile_options.convert = order == Convert::BigEndian || order == Convert::Swap ? GFC_CONVERT_SWAP : GFC_CONVERT_NATIVE;
}

Cookie IoStatementState::Begin(Kind kind, ExternalUnit unit, const char *sourceFile, int sourceLine) {
  SetOptions();
  auto io{static_cast<Cookie>(xcalloc(1, sizeof(IoStatementState)))};
  io->kind = kind;
  io->common.unit = unit;
  io->common.filename = sourceFile;
  io->common.line = sourceLine;
  io->common.iostat = &io->iostat;
  return io;
}

bool IoStatementState::StartTransfer() {
  if (phase != Phase::Collecting) return IsOk();
  phase = Phase::Transferring;
  if (kind == Kind::Write) _gfortran_st_write(&transfer);
  if (kind == Kind::IoLength) _gfortran_st_iolength(&transfer);
  if (kind != Kind::Read) return IsOk();
  _gfortran_st_read(&transfer);
  // flang's code asks for SIZE= only at the end, so every READ counts its characters. Those of a child count for its parent.
  gfc_unit *unit{transfer.u.p.current_unit};
  if (unit && unit->child_dtio == 0) {
    unit->has_size = true;
    unit->size_used = 0;
  }
  return IsOk();
}

void IoStatementState::Run() {
  switch (kind) {
  case Kind::Read:
    StartTransfer();
    if (transfer.u.p.current_unit) size = transfer.u.p.current_unit->size_used;
    return _gfortran_st_read_done(&transfer);
  case Kind::Write:
    StartTransfer();
    return _gfortran_st_write_done(&transfer);
  case Kind::IoLength:
    StartTransfer();
    return _gfortran_st_iolength_done(&transfer);
  case Kind::Open:
    return _gfortran_st_open(&open);
  case Kind::Close:
    return _gfortran_st_close(&close);
  case Kind::Position:
    return reposition(&position);
  case Kind::Inquire: // Each specifier has had its own inquiry.
  case Kind::Wait:    // Every transfer is synchronous.
    return;
  }
}

void IoStatementState::Complete() {
  if (phase == Phase::Complete) return;
  Run();
  phase = Phase::Complete;
  while (Buffer *buffer{buffers_}) {
    if (const Descriptor *array{buffer->original}) {
      const char *next{buffer->data};
      ForEachElement(*array, [&](char *element) {
        std::memcpy(element, next, array->ElementBytes());
        next += array->ElementBytes();
        return true;
      });
    }
    buffers_ = buffer->next;
    std::free(buffer);
  }
}

int IoStatementState::Status() const {
  if (iostat == LIBERROR_INQUIRE_INTERNAL_UNIT) return IostatInquireInternalUnit; // flang's module iso_fortran_env has this value.
  if (iostat != 0) return iostat;
  switch (common.flags & IOPARM_LIBRETURN_MASK) { // Without IOSTAT=, libgfortran records only the kind of the condition.
  case IOPARM_LIBRETURN_END:
    return IostatEnd;
  case IOPARM_LIBRETURN_EOR:
    return IostatEor;
  case IOPARM_LIBRETURN_ERROR:
    return IostatGenericError;
  }
  return IostatOk;
}

char *IoStatementState::Allocate(std::size_t bytes) {
  auto buffer{static_cast<Buffer *>(xmalloc(sizeof(Buffer) + bytes))};
  buffer->next = buffers_;
  buffer->original = nullptr;
  buffers_ = buffer;
  return buffer->data;
}

char *IoStatementState::Keep(const char *text, std::size_t length) { return static_cast<char *>(std::memcpy(Allocate(length), text, length)); }

char *IoStatementState::Contiguous(const Descriptor &array, bool copyBack) {
  if (array.IsContiguous()) return array.OffsetElement<char>();
  // The newest buffer is released first, so the descriptor outlives the copy.
  auto original{reinterpret_cast<Descriptor *>(Keep(reinterpret_cast<const char *>(&array), array.SizeInBytes()))};
  char *copy{Allocate(array.Elements() * array.ElementBytes())};
  if (copyBack) buffers_->original = original;
  char *next{copy};
  ForEachElement(array, [&](char *element) {
    std::memcpy(next, element, array.ElementBytes());
    next += array.ElementBytes();
    return true;
  });
  return copy;
}

static Cookie WithList(Cookie io) {
  io->common.flags |= IOPARM_DT_LIST_FORMAT;
  return io;
}

// A format is either a string or an array.
static Cookie WithFormat(Cookie io, const char *text, std::size_t length, const Descriptor *array) {
  io->common.flags |= IOPARM_DT_HAS_FORMAT;
  io->transfer.format = array ? io->Contiguous(*array, false) : const_cast<char *>(text);
  io->transfer.format_len = array ? array->Elements() * array->ElementBytes() : length;
  return io;
}

static Cookie BeginInternal(Kind kind, const char *text, std::size_t length, const char *sourceFile, int sourceLine) {
  Cookie io{IoStatementState::Begin(kind, GFC_INTERNAL_UNIT, sourceFile, sourceLine)};
  io->common.flags |= IOPARM_DT_HAS_INTERNAL_UNIT;
  io->transfer.internal_unit = const_cast<char *>(text);
  io->transfer.internal_unit_len = length;
  return io;
}

static Cookie BeginInternal(Kind kind, const Descriptor &unit, const char *sourceFile, int sourceLine) {
  Cookie io{BeginInternal(kind, nullptr, 0, sourceFile, sourceLine)};
  ItemType type{TypeOf(*io, unit)};
  if (type.kind == 4) io->common.unit = GFC_INTERNAL_UNIT4;
  char *records{io->Contiguous(unit, kind == Kind::Write)};
  io->transfer.internal_unit = records;
  io->transfer.internal_unit_len = type.length;
  if (unit.rank() > 0) {
    auto vector{new (io->Allocate(sizeof(Vector))) Vector{records, BT_CHARACTER, unit.ElementBytes(), unit.Elements()}};
    io->transfer.internal_unit_desc = vector->get();
  }
  return io;
}

static Cookie BeginPosition(void (*reposition)(st_parameter_filepos *), ExternalUnit unit, const char *sourceFile, int sourceLine) {
  Cookie io{IoStatementState::Begin(Kind::Position, unit, sourceFile, sourceLine)};
  io->reposition = reposition;
  return io;
}

static Iostat CheckUnit(__int128 unit, bool isHandled, char *message, std::size_t messageLength, const char *sourceFile, int sourceLine) {
  if (unit == static_cast<ExternalUnit>(unit)) return IostatOk;
  GFC_INTEGER_4 iostat{0};
  st_parameter_common common{.filename = sourceFile, .line = sourceLine, .iomsg_len = messageLength, .iomsg = message, .iostat = &iostat};
  common.flags = (isHandled ? IOPARM_HAS_IOSTAT : 0) | (message ? IOPARM_HAS_IOMSG : 0);
  generate_error(&common, LIBERROR_BAD_UNIT, unit < 0 ? "Unit number in I/O statement too small" : "Unit number in I/O statement too large");
  return static_cast<Iostat>(iostat);
}

extern "C" {

// These macros abbreviate the parameters that most functions share. The scratch area is not used.
#define SOURCE const char *file, int line
#define SCRATCH void **, std::size_t
#define FORMAT const char *format, std::size_t formatLength, const Descriptor *formatArray

#define DEFINE_TRANSFERS(Direction, kind, Text)                                                             \
  Cookie IODEF(BeginExternalList##Direction)(ExternalUnit unit, SOURCE) {                                   \
    return WithList(IoStatementState::Begin(kind, unit, file, line));                                       \
  }                                                                                                         \
  Cookie IODEF(BeginExternalFormatted##Direction)(FORMAT, ExternalUnit unit, SOURCE) {                      \
    return WithFormat(IoStatementState::Begin(kind, unit, file, line), format, formatLength, formatArray);  \
  }                                                                                                         \
  Cookie IODEF(BeginUnformatted##Direction)(ExternalUnit unit, SOURCE) {                                    \
    return IoStatementState::Begin(kind, unit, file, line);                                                 \
  }                                                                                                         \
  Cookie IODEF(BeginInternalList##Direction)(Text *text, std::size_t length, SCRATCH, SOURCE) {             \
    return WithList(BeginInternal(kind, text, length, file, line));                                         \
  }                                                                                                         \
  Cookie IODEF(BeginInternalFormatted##Direction)(Text *text, std::size_t length, FORMAT, SCRATCH, SOURCE) { \
    return WithFormat(BeginInternal(kind, text, length, file, line), format, formatLength, formatArray);    \
  }                                                                                                         \
  Cookie IODEF(BeginInternalArrayList##Direction)(const Descriptor &unit, SCRATCH, SOURCE) {                \
    return WithList(BeginInternal(kind, unit, file, line));                                                 \
  }                                                                                                         \
  Cookie IODEF(BeginInternalArrayFormatted##Direction)(const Descriptor &unit, FORMAT, SCRATCH, SOURCE) {   \
    return WithFormat(BeginInternal(kind, unit, file, line), format, formatLength, formatArray);            \
  }

DEFINE_TRANSFERS(Input, Kind::Read, const char)
DEFINE_TRANSFERS(Output, Kind::Write, char)

Cookie IODEF(BeginBackspace)(ExternalUnit unit, SOURCE) { return BeginPosition(_gfortran_st_backspace, unit, file, line); }
Cookie IODEF(BeginEndfile)(ExternalUnit unit, SOURCE) { return BeginPosition(_gfortran_st_endfile, unit, file, line); }
Cookie IODEF(BeginRewind)(ExternalUnit unit, SOURCE) { return BeginPosition(_gfortran_st_rewind, unit, file, line); }
Cookie IODEF(BeginFlush)(ExternalUnit unit, SOURCE) { return BeginPosition(_gfortran_st_flush, unit, file, line); }
Cookie IODEF(BeginWait)(ExternalUnit unit, AsynchronousId, SOURCE) { return IoStatementState::Begin(Kind::Wait, unit, file, line); }
Cookie IODEF(BeginWaitAll)(ExternalUnit unit, SOURCE) { return IoStatementState::Begin(Kind::Wait, unit, file, line); }
Cookie IODEF(BeginClose)(ExternalUnit unit, SOURCE) { return IoStatementState::Begin(Kind::Close, unit, file, line); }
Cookie IODEF(BeginOpenUnit)(ExternalUnit unit, SOURCE) { return IoStatementState::Begin(Kind::Open, unit, file, line); }

Cookie IODEF(BeginOpenNewUnit)(SOURCE) {
  Cookie io{IoStatementState::Begin(Kind::Open, 0, file, line)};
  io->common.flags |= IOPARM_OPEN_HAS_NEWUNIT;
  io->open.newunit = &io->newUnit;
  return io;
}

Cookie IODEF(BeginInquireIoLength)(SOURCE) {
  Cookie io{IoStatementState::Begin(Kind::IoLength, 0, file, line)};
  io->common.flags |= IOPARM_DT_HAS_IOLENGTH;
  io->transfer.iolength = &io->size;
  return io;
}

Iostat IODEF(CheckUnitNumberInRange64)(std::int64_t unit, bool isHandled, char *message, std::size_t length, SOURCE) {
  return CheckUnit(unit, isHandled, message, length, file, line);
}

Iostat IODEF(CheckUnitNumberInRange128)(common::int128_t unit, bool isHandled, char *message, std::size_t length, SOURCE) {
  return CheckUnit(unit, isHandled, message, length, file, line);
}

void IODEF(EnableHandlers)(Cookie io, bool hasIoStat, bool hasErr, bool hasEnd, bool hasEor, bool hasIoMsg) {
  if (hasIoStat) io->common.flags |= IOPARM_HAS_IOSTAT;
  if (hasErr) io->common.flags |= IOPARM_ERR;
  if (hasEnd) io->common.flags |= IOPARM_END;
  if (hasEor) io->common.flags |= IOPARM_EOR;
  if (!hasIoMsg) return;
  constexpr std::size_t length{512}; // libgfortran's longest message names a file.
  io->common.flags |= IOPARM_HAS_IOMSG;
  io->common.iomsg = static_cast<char *>(std::memset(xmalloc(length), ' ', length));
  io->common.iomsg_len = length;
}

bool IODEF(GetNewUnit)(Cookie io, int &unit, int bytes) {
  io->Complete();
  if (io->IsOk()) StoreInteger(&unit, bytes, io->newUnit);
  return io->IsOk();
}

std::size_t IODEF(GetSize)(Cookie io) {
  io->Complete();
  return io->size;
}

std::size_t IODEF(GetIoLength)(Cookie io) { return IONAME(GetSize)(io); }

AsynchronousId IODEF(GetAsynchronousId)(Cookie) { return 0; }

void IODEF(GetIoMsg)(Cookie io, char *message, std::size_t length) {
  io->Complete();
  if (fstrlen(io->common.iomsg, io->common.iomsg_len) > 0) fstrcpy(message, length, io->common.iomsg, io->common.iomsg_len);
}

Iostat IODEF(EndIoStatement)(Cookie io) {
  io->Complete();
  auto status{static_cast<Iostat>(io->Status())};
  std::free(io->common.iomsg);
  std::free(io);
  return status;
}

} // extern "C"
} // namespace Fortran::runtime::io
