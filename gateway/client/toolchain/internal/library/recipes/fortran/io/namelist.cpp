// This file describes a namelist group to libgfortran, which wants each variable followed by the components of its first element.
#include "namelist.h"
#include "statement.h"

extern "C" {
void _gfortran_st_set_nml_dtio_var(st_parameter_dt *, void *address, char *name, GFC_INTEGER_4 kind, gfc_charlen_type length, dtype_type,
    void *procedure, void *vptr);
void _gfortran_st_set_nml_var_dim(st_parameter_dt *, GFC_INTEGER_4 dimension, index_type stride, index_type lower, index_type upper);
}

namespace Fortran::runtime::io {

// ComponentName joins two names. libgfortran marks the components of an extended type, so that input may leave out the parent's name.
static char *ComponentName(Cookie io, const char *name, const typeInfo::DerivedType &type, const typeInfo::Component &component) {
  int length{static_cast<int>(component.name().ElementBytes())};
  std::size_t size{std::strlen(name) + sizeof "%" + length};
  char *joined{io->Allocate(size)};
  std::snprintf(joined, size, "%s%c%.*s", name, type.hasParent() ? '+' : '%', length, component.name().OffsetElement<char>());
  return joined;
}

// AddVariable adds a variable whose elements are contiguous at the address.
static void AddVariable(Cookie io, const char *name, const Descriptor &variable, char *address, const NonTbpDefinedIoTable *table) {
  ItemType type{TypeOf(*io, variable)};
  const typeInfo::DerivedType *derived{DerivedTypeOf(variable)};
  DefinedIo defined{derived ? DefinedIo::Find(*derived, table, io->kind == IoStatementState::Kind::Read, true) : DefinedIo{}};
  void *call{nullptr}, *vptr{nullptr};
  if (defined.procedure) {
    call = reinterpret_cast<void *>(DefinedIo::CallFormatted);
    vptr = new (io->Allocate(sizeof defined)) DefinedIo{defined};
  }
  dtype_type element{
      .elem_len = variable.ElementBytes(), .rank = static_cast<signed char>(variable.rank()), .type = static_cast<signed char>(type.type)};
  _gfortran_st_set_nml_dtio_var(&io->transfer, address, const_cast<char *>(name), type.kind, type.length, element, call, vptr);
  index_type stride{1};
  for (int n{0}; n < variable.rank(); n++) {
    const Dimension &dimension{variable.GetDimension(n)};
    _gfortran_st_set_nml_var_dim(&io->transfer, n, stride, dimension.LowerBound(), dimension.UpperBound());
    stride *= dimension.Extent();
  }
  if (!derived || defined.procedure) return;
  ForEachComponent(*io, variable, address, [&](const typeInfo::Component &component, const Descriptor &part) {
    AddVariable(io, ComponentName(io, name, *derived, component), part, part.OffsetElement(), table);
    return true;
  });
}

// flang's code has begun the statement as a list-directed one.
static bool TransferGroup(Cookie io, const NamelistGroup &group) {
  bool reads{io->kind == IoStatementState::Kind::Read};
  io->common.flags &= ~IOPARM_DT_LIST_FORMAT;
  io->common.flags |= IOPARM_DT_HAS_NAMELIST_NAME | (reads ? IOPARM_DT_NAMELIST_READ_MODE : 0);
  io->transfer.namelist_name = const_cast<char *>(group.groupName);
  io->transfer.namelist_name_len = std::strlen(group.groupName);
  for (const NamelistGroup::Item *item{group.item}; item < group.item + group.items; item++) {
    AddVariable(io, item->name, item->descriptor, io->Contiguous(item->descriptor, reads), group.nonTbpDefinedIo);
  }
  io->Complete();
  return io->IsOk();
}

extern "C" {
bool IODEF(InputNamelist)(Cookie io, const NamelistGroup &group) { return TransferGroup(io, group); }
bool IODEF(OutputNamelist)(Cookie io, const NamelistGroup &group) { return TransferGroup(io, group); }
}

} // namespace Fortran::runtime::io
