// This file makes the extension modules of the linked packages built-in. build.sh writes modules.h from their lists.
#include "driver.h"

#define MODULE(name, function) PyMODINIT_FUNC function(void);
#include "modules.h"
#undef MODULE

void register_packages(void) {
#define MODULE(name, function) PyImport_AppendInittab(name, function);
#include "modules.h"
}
