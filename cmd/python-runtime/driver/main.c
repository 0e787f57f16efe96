// This file has the program's entry points. The linker calls shardy_init once and takes a snapshot; every task then calls
// shardy_reseed and _start.
#include "driver.h"

#include <stdlib.h>

#define EXPORT(name) __attribute__((export_name(name)))

void __wasm_call_ctors(void);

static PyObject *runner; // NULL until shardy_init has run

static void check_status(PyStatus status) {
  if (PyStatus_Exception(status)) Py_ExitStatusException(status);
}

static PyObject *checked(PyObject *result) {
  if (result) return result;
  PyErr_Print();
  _Exit(1);
}

static void start_interpreter(void) {
  PyPreConfig pre;
  PyPreConfig_InitIsolatedConfig(&pre);
  pre.utf8_mode = 1;
  check_status(Py_PreInitialize(&pre));

  PyConfig config;
  PyConfig_InitIsolatedConfig(&config);
  config.site_import = 0;
  config.write_bytecode = 0;
  config.use_hash_seed = 1;
  config.hash_seed = 0;
  config.module_search_paths_set = 1;
  check_status(PyConfig_SetString(&config, &config.home, L"/"));
  check_status(PyWideStringList_Append(&config.module_search_paths, L"/data/lib.zip"));
  PyImport_AppendInittab("_shardy", init_module);
  register_packages();
  check_status(Py_InitializeFromConfig(&config));
  PyConfig_Clear(&config);
}

EXPORT("shardy_init") void shardy_init(void) {
  if (runner) return;
  __wasm_call_ctors();
  if (access("/data/lib.zip", R_OK)) {
    fputs("python: the standard library /data/lib.zip is missing; pass the runtime's file with --data lib.zip=FILE\n", stderr);
    _Exit(2);
  }
  start_interpreter();
  runner = checked(PyImport_ImportModule("shardy_runner.task"));
  Py_DECREF(checked(PyObject_CallMethod(runner, "initialise", NULL)));
}

EXPORT("shardy_reseed") void shardy_reseed(void) {
  if (runner) Py_DECREF(checked(PyObject_CallMethod(runner, "reseed", NULL)));
}

// Py_Finalize would free the whole snapshot and take longer than a small task. The runner performs its visible effects instead.
EXPORT("_start") void _start(void) {
  shardy_init();
  long status = PyLong_AsLong(checked(PyObject_CallMethod(runner, "run", NULL)));
  if (status) _Exit(status);
}
