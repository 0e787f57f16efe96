// This directory implements flang's interface for input and output with libgfortran, so that a program reads and writes what it does
// when gfortran has compiled it.
//
// flang's code begins a statement, sets its specifiers one by one, passes its items, asks for its results, and ends it.
// libgfortran wants all specifiers at once. A statement therefore collects them, and runs as late as possible:
//
//	Collecting --(first item)--> Transferring --(first result, or the end)--> Complete
#pragma once
#include "flang/Runtime/descriptor.h"
#include "flang/Runtime/io-api.h"
#include "non-tbp-dio.h"
#include "terminator.h"
#include "type-info.h"

#include "for_cxx.h"

namespace Fortran::runtime::io {

using common::TypeCategory;

// A Buffer is memory that a statement owns until it is complete.
struct Buffer {
  Buffer *next;
  const Descriptor *original; // if it is not null, the array that then receives the data
  alignas(16) char data[];
};

// flang's interface gives the type its name. It is allocated as zeros.
class IoStatementState {
public:
  enum class Kind { Read, Write, IoLength, Open, Close, Position, Inquire, Wait };
  enum class Phase { Collecting, Transferring, Complete };

  static Cookie Begin(Kind, ExternalUnit, const char *sourceFile, int sourceLine);

  // StartTransfer prepares a READ, a WRITE or an INQUIRE(IOLENGTH=) for its items. It reports whether it can take one.
  bool StartTransfer();
  // Complete runs the rest of the statement, unless that has happened.
  void Complete();

  bool IsOk() const { return (common.flags & IOPARM_LIBRETURN_MASK) == IOPARM_LIBRETURN_OK; }
  // Status returns the value of IOSTAT=, by which flang's code also chooses among ERR=, END= and EOR=.
  int Status() const;
  Terminator terminator() const { return Terminator{common.filename, common.line}; }

  char *Allocate(std::size_t bytes);
  // Keep copies a specifier, since flang's code frees a temporary string at once.
  char *Keep(const char *text, std::size_t length);
  // Contiguous returns the address of an array's elements, or that of a copy if they have gaps. With copyBack, the array receives the
  // copy when the statement is complete.
  char *Contiguous(const Descriptor &, bool copyBack);

  Kind kind;
  Phase phase;
  union { // libgfortran's parameters, which all begin with the first
    st_parameter_common common;
    st_parameter_dt transfer;
    st_parameter_open open;
    st_parameter_close close;
    st_parameter_filepos position;
    st_parameter_inquire inquire;
  };
  void (*reposition)(st_parameter_filepos *); // for Kind::Position

  // libgfortran stores its results here.
  GFC_INTEGER_4 iostat, newUnit;
  GFC_IO_INT size; // SIZE= or IOLENGTH=

private:
  void Run();

  Buffer *buffers_;
};

// A Vector is gfortran's descriptor of a contiguous array with one dimension.
struct Vector {
  Vector(void *data, bt type, std::size_t elementBytes, std::size_t elements) {
    descriptor.base_addr = static_cast<char *>(data);
    descriptor.dtype = {.elem_len = elementBytes, .rank = 1, .type = static_cast<signed char>(type)};
    descriptor.span = elementBytes;
    GFC_DIMENSION_SET(descriptor.dim[0], 1, elements, 1);
  }
  gfc_array_char *get() { return reinterpret_cast<gfc_array_char *>(&descriptor); }

  GFC_FULL_ARRAY_DESCRIPTOR(1, char) descriptor{};
};

// An ItemType is an intrinsic type in libgfortran's terms, or BT_DERIVED.
struct ItemType {
  bt type;
  int kind;
  std::size_t length; // in characters, for BT_CHARACTER
};

ItemType TypeOf(const IoStatementState &, const Descriptor &);

inline const typeInfo::DerivedType *DerivedTypeOf(const Descriptor &item) {
  return item.Addendum() ? item.Addendum()->derivedType() : nullptr;
}

// ForEachElement calls visit with the address of each element, until it returns false. It reports whether all have been visited.
template <typename Visit> bool ForEachElement(const Descriptor &array, Visit visit) {
  SubscriptValue at[maxRank];
  array.GetLowerBounds(at);
  for (std::size_t left{array.Elements()}; left > 0; left--) {
    if (!visit(array.Element<char>(at))) return false;
    array.IncrementSubscripts(at);
  }
  return true;
}

// ForEachComponent calls visit with each component of the element at an address, and with a descriptor of it.
template <typename Visit> bool ForEachComponent(const IoStatementState &io, const Descriptor &container, char *element, Visit visit) {
  Terminator terminator{io.terminator()};
  return ForEachElement(DerivedTypeOf(container)->component(), [&](char *entry) {
    const auto &component{*reinterpret_cast<typeInfo::Component *>(entry)};
    if (component.genre() != typeInfo::Component::Genre::Data) {
      terminator.Crash("an item with a pointer or an allocatable component needs a procedure for its input and output");
    }
    StaticDescriptor<maxRank, true> storage;
    component.CreatePointerDescriptor(storage.descriptor(), container, terminator);
    storage.descriptor().set_base_addr(element + component.offset());
    return visit(component, storage.descriptor());
  });
}

// A DefinedIo is a procedure of the program that reads or writes a derived type. libgfortran calls it through CallFormatted or
// CallUnformatted, with a gfc_class whose vptr is the address of this structure.
struct DefinedIo {
  // Find returns the procedure for a statement. Its field procedure is null if the type has none.
  static DefinedIo Find(const typeInfo::DerivedType &, const NonTbpDefinedIoTable *, bool reads, bool isFormatted);
  static void CallFormatted(gfc_class *item, int *unit, char *ioType, gfc_full_array_i4 *values, int *iostat, char *message,
      std::size_t ioTypeLength, std::size_t messageLength);
  static void CallUnformatted(gfc_class *item, int *unit, int *iostat, char *message, std::size_t messageLength);

  const typeInfo::DerivedType *type;
  void (*procedure)();
  bool isPolymorphic; // Its first argument is a descriptor.
};

// These access an integer of the program, which has so many bytes.
inline std::int64_t LoadInteger(const void *from, int bytes) {
  std::int64_t value{0};
  int used{std::min<int>(bytes, sizeof value)}, unusedBits{64 - 8 * used};
  std::memcpy(&value, from, used);
  return static_cast<std::int64_t>(static_cast<std::uint64_t>(value) << unusedBits) >> unusedBits;
}

inline void StoreInteger(void *to, int bytes, __int128 value) { std::memcpy(to, &value, bytes); }

} // namespace Fortran::runtime::io
