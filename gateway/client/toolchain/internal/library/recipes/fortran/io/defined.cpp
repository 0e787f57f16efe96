// This file calls the procedures with which a program reads and writes its derived types.
#include "statement.h"

namespace Fortran::runtime::io {

DefinedIo DefinedIo::Find(const typeInfo::DerivedType &type, const NonTbpDefinedIoTable *table, bool reads, bool isFormatted) {
  using Generic = common::DefinedIo;
  using Bound = typeInfo::SpecialBinding::Which;
  Generic generic{isFormatted ? Generic::WriteFormatted : Generic::WriteUnformatted};
  Bound bound{isFormatted ? Bound::WriteFormatted : Bound::WriteUnformatted};
  if (reads) {
    generic = isFormatted ? Generic::ReadFormatted : Generic::ReadUnformatted;
    bound = isFormatted ? Bound::ReadFormatted : Bound::ReadUnformatted;
  }
  // The table has the interfaces in the statement's scope, which take precedence over those in the scope of the type.
  if (const NonTbpDefinedIo *entry{table ? table->Find(type, generic) : nullptr}) {
    return {.type = &type, .procedure = entry->subroutine, .isPolymorphic = entry->isDtvArgPolymorphic};
  }
  const typeInfo::SpecialBinding *binding{type.FindSpecialBinding(bound)};
  if (!binding || (table && table->ignoreNonTbpEntries && !binding->isTypeBound())) return {.type = &type};
  return {.type = &type, .procedure = binding->GetProc<void (*)()>(), .isPolymorphic = binding->IsArgDescriptor(0)};
}

// Call passes the item and the further arguments to the procedure.
template <typename... Arguments> static void Call(gfc_class *item, Arguments... arguments) {
  const auto &defined{*static_cast<DefinedIo *>(item->vptr)};
  StaticDescriptor<0, true> polymorphic;
  polymorphic.descriptor().Establish(*defined.type, item->data, 0, nullptr, CFI_attribute_pointer);
  void *first{defined.isPolymorphic ? &polymorphic.descriptor() : item->data};
  reinterpret_cast<void (*)(void *, Arguments...)>(defined.procedure)(first, arguments...);
}

void DefinedIo::CallFormatted(gfc_class *item, int *unit, char *ioType, gfc_full_array_i4 *values, int *iostat, char *message,
    std::size_t ioTypeLength, std::size_t messageLength) {
  SubscriptValue count{std::max<SubscriptValue>(0, GFC_DESCRIPTOR_EXTENT(values, 0))};
  int none; // An empty list has no valid address in libgfortran.
  StaticDescriptor<1> list;
  list.descriptor().Establish(TypeCategory::Integer, sizeof(int), count > 0 ? values->base_addr : &none, 1, &count);
  Call(item, unit, ioType, &list.descriptor(), iostat, message, ioTypeLength, messageLength);
}

void DefinedIo::CallUnformatted(gfc_class *item, int *unit, int *iostat, char *message, std::size_t messageLength) {
  Call(item, unit, iostat, message, messageLength);
}

} // namespace Fortran::runtime::io
