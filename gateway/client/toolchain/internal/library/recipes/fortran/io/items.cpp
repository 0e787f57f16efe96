// This file transfers the items of READ, WRITE and INQUIRE(IOLENGTH=).
#include "statement.h"

extern "C" {
void _gfortran_transfer_integer(st_parameter_dt *, void *, int kind), _gfortran_transfer_logical(st_parameter_dt *, void *, int kind);
void _gfortran_transfer_real(st_parameter_dt *, void *, int kind), _gfortran_transfer_complex(st_parameter_dt *, void *, int kind);
void _gfortran_transfer_character_wide(st_parameter_dt *, void *, gfc_charlen_type length, int kind);
void _gfortran_transfer_array(st_parameter_dt *, gfc_array_char *, int kind, gfc_charlen_type length);
void _gfortran_transfer_derived(st_parameter_dt *, void *item, void *procedure);
}

namespace Fortran::runtime::io {

using Kind = IoStatementState::Kind;

ItemType TypeOf(const IoStatementState &io, const Descriptor &item) {
  if (DerivedTypeOf(item)) return {.type = BT_DERIVED};
  auto type{item.type().GetCategoryAndKind()};
  int kind{type ? type->second : 0};
  switch (type ? type->first : TypeCategory::Derived) {
  case TypeCategory::Integer:
    return {.type = BT_INTEGER, .kind = kind};
  case TypeCategory::Logical:
    return {.type = BT_LOGICAL, .kind = kind};
  case TypeCategory::Real:
    if (kind >= 4) return {.type = BT_REAL, .kind = kind};
    break;
  case TypeCategory::Complex:
    if (kind >= 4) return {.type = BT_COMPLEX, .kind = kind};
    break;
  case TypeCategory::Character:
    if (kind != 2) return {.type = BT_CHARACTER, .kind = kind, .length = item.ElementBytes() / kind};
    break;
  case TypeCategory::Derived:
    break;
  }
  io.terminator().Crash("the item has a type of kind %d that gfortran lacks; convert it for input and output", kind);
}

static bool TransferScalar(Cookie io, ItemType type, const void *address) {
  if (!io->StartTransfer()) return false;
  void *item{const_cast<void *>(address)};
  if (type.type == BT_INTEGER) _gfortran_transfer_integer(&io->transfer, item, type.kind);
  if (type.type == BT_LOGICAL) _gfortran_transfer_logical(&io->transfer, item, type.kind);
  if (type.type == BT_REAL) _gfortran_transfer_real(&io->transfer, item, type.kind);
  if (type.type == BT_COMPLEX) _gfortran_transfer_complex(&io->transfer, item, type.kind);
  if (type.type == BT_CHARACTER) _gfortran_transfer_character_wide(&io->transfer, item, type.length, type.kind);
  return io->IsOk();
}

// HasDefinedEdit reports whether a format has the descriptor DT.
static bool HasDefinedEdit(const char *format, std::size_t length) {
  char quote{0}, previous{0};
  for (const char *next{format}; next < format + length; next++) {
    char ch{static_cast<char>(safe_toupper(*next))};
    if (quote) {
      if (ch == quote) quote = 0;
    } else if (ch == '\'' || ch == '"') {
      quote = ch;
    } else if (previous == 'D' && ch == 'T') {
      return true;
    }
    if (ch != ' ') previous = ch;
  }
  return false;
}

static bool Transfer(Cookie, const Descriptor &, const NonTbpDefinedIoTable *);

static bool TransferDerived(Cookie io, const Descriptor &item, const NonTbpDefinedIoTable *table) {
  bool hasFormat{(io->common.flags & IOPARM_DT_HAS_FORMAT) != 0};
  bool isFormatted{hasFormat || io->common.flags & IOPARM_DT_LIST_FORMAT};
  DefinedIo defined{DefinedIo::Find(*DerivedTypeOf(item), table, io->kind == Kind::Read, isFormatted)};
  bool mayCall{hasFormat ? HasDefinedEdit(io->transfer.format, io->transfer.format_len) : io->kind != Kind::IoLength};
  if (defined.procedure && mayCall) {
    auto call{isFormatted ? reinterpret_cast<void *>(DefinedIo::CallFormatted) : reinterpret_cast<void *>(DefinedIo::CallUnformatted)};
    return ForEachElement(item, [&](char *element) {
      gfc_class object{.data = element, .vptr = &defined};
      _gfortran_transfer_derived(&io->transfer, &object, call);
      return io->IsOk();
    });
  }
  return ForEachElement(item, [&](char *element) {
    return ForEachComponent(*io, item, element, [&](const typeInfo::Component &, const Descriptor &part) { return Transfer(io, part, table); });
  });
}

static bool Transfer(Cookie io, const Descriptor &item, const NonTbpDefinedIoTable *table) {
  if (!io->StartTransfer()) return false;
  ItemType type{TypeOf(*io, item)};
  if (type.type == BT_DERIVED) return TransferDerived(io, item, table);
  if (item.rank() == 0 || !item.IsContiguous() || item.ElementBytes() == 0) {
    return ForEachElement(item, [&](char *element) { return TransferScalar(io, type, element); });
  }
  Vector vector{item.OffsetElement(), type.type, item.ElementBytes(), item.Elements()};
  _gfortran_transfer_array(&io->transfer, vector.get(), type.kind, type.length);
  return io->IsOk();
}

template <typename Value> static bool Output(Cookie io, bt type, Value value) {
  return TransferScalar(io, {.type = type, .kind = sizeof value}, &value);
}

template <typename Part> static bool OutputComplex(Cookie io, Part real, Part imaginary) {
  Part parts[]{real, imaginary};
  return TransferScalar(io, {.type = BT_COMPLEX, .kind = sizeof real}, parts);
}

extern "C" {

bool IODEF(OutputDescriptor)(Cookie io, const Descriptor &item) { return Transfer(io, item, nullptr); }
bool IODEF(InputDescriptor)(Cookie io, const Descriptor &item) { return Transfer(io, item, nullptr); }
bool IODEF(OutputDerivedType)(Cookie io, const Descriptor &item, const NonTbpDefinedIoTable *table) { return Transfer(io, item, table); }
bool IODEF(InputDerivedType)(Cookie io, const Descriptor &item, const NonTbpDefinedIoTable *table) { return Transfer(io, item, table); }

bool IODEF(OutputInteger8)(Cookie io, std::int8_t value) { return Output(io, BT_INTEGER, value); }
bool IODEF(OutputInteger16)(Cookie io, std::int16_t value) { return Output(io, BT_INTEGER, value); }
bool IODEF(OutputInteger32)(Cookie io, std::int32_t value) { return Output(io, BT_INTEGER, value); }
bool IODEF(OutputInteger64)(Cookie io, std::int64_t value) { return Output(io, BT_INTEGER, value); }
bool IODEF(OutputInteger128)(Cookie io, common::int128_t value) { return Output(io, BT_INTEGER, value); }
bool IODEF(OutputReal32)(Cookie io, float value) { return Output(io, BT_REAL, value); }
bool IODEF(OutputReal64)(Cookie io, double value) { return Output(io, BT_REAL, value); }
bool IODEF(OutputComplex32)(Cookie io, float real, float imaginary) { return OutputComplex(io, real, imaginary); }
bool IODEF(OutputComplex64)(Cookie io, double real, double imaginary) { return OutputComplex(io, real, imaginary); }
bool IODEF(OutputLogical)(Cookie io, bool value) { return Output<GFC_LOGICAL_4>(io, BT_LOGICAL, value); }

bool IODEF(InputInteger)(Cookie io, std::int64_t &item, int kind) { return TransferScalar(io, {.type = BT_INTEGER, .kind = kind}, &item); }
bool IODEF(InputReal32)(Cookie io, float &item) { return TransferScalar(io, {.type = BT_REAL, .kind = 4}, &item); }
bool IODEF(InputReal64)(Cookie io, double &item) { return TransferScalar(io, {.type = BT_REAL, .kind = 8}, &item); }
bool IODEF(InputComplex32)(Cookie io, float item[2]) { return TransferScalar(io, {.type = BT_COMPLEX, .kind = 4}, item); }
bool IODEF(InputComplex64)(Cookie io, double item[2]) { return TransferScalar(io, {.type = BT_COMPLEX, .kind = 8}, item); }
bool IODEF(InputLogical)(Cookie io, bool &item) { return TransferScalar(io, {.type = BT_LOGICAL, .kind = 1}, &item); }

bool IODEF(OutputAscii)(Cookie io, const char *text, std::size_t length) {
  return TransferScalar(io, {.type = BT_CHARACTER, .kind = 1, .length = length}, text);
}

bool IODEF(InputAscii)(Cookie io, char *text, std::size_t length) { return IONAME(OutputAscii)(io, text, length); }

} // extern "C"
} // namespace Fortran::runtime::io
