// This file defines the module _shardy.
#include "driver.h"

enum { MEMORY_RESERVE = 2 << 20 }; // bytes; enough to print a traceback

PyObject *MalformedInput;

static void *volatile memory_reserve;

static PyObject *reserve_memory(PyObject *module, PyObject *unused) {
  if (!memory_reserve) memory_reserve = malloc(MEMORY_RESERVE);
  Py_RETURN_NONE;
}

static PyObject *release_memory(PyObject *module, PyObject *unused) {
  free(memory_reserve);
  memory_reserve = NULL;
  Py_RETURN_NONE;
}

static PyObject *add_recursion_allowance(PyObject *module, PyObject *frames) {
  int n = PyLong_AsInt(frames);
  if (n == -1 && PyErr_Occurred()) return NULL;
  PyThreadState_Get()->py_recursion_remaining += n;
  Py_RETURN_NONE;
}

static PyMethodDef methods[] = {
    {"read_record", read_record, METH_O, "Return the kind, name, data offset and data size of the record at an offset, or None at the end."},
    {"unpack_files", unpack_files, METH_O, "Write the leading F records to a new directory, and return the offset that follows them."},
    {"replace_stdin", replace_stdin, METH_O, "Make standard input contain only the bytes from an offset on."},
    {"reserve_memory", reserve_memory, METH_NOARGS, "Set memory aside for reporting a MemoryError."},
    {"release_memory", release_memory, METH_NOARGS, "Free the memory that reserve_memory has set aside."},
    {"add_recursion_allowance", add_recursion_allowance, METH_O, "Change the number of Python frames that are left before the recursion limit."},
    {"date_readings", date_readings, METH_NOARGS, "Return how often the date has been read from the clock."},
    {"unbatch", unbatch, METH_NOARGS, "Switch to the clocks of ordinary programs, which depend on the whole chunk."},
    {NULL},
};

static struct PyModuleDef definition = {PyModuleDef_HEAD_INIT, .m_name = "_shardy", .m_size = -1, .m_methods = methods};

PyObject *init_module(void) {
  PyObject *module = PyModule_Create(&definition);
  if (!module) return NULL;
  MalformedInput = PyErr_NewException("_shardy.MalformedInput", NULL, NULL);
  if (PyModule_AddObjectRef(module, "MalformedInput", MalformedInput) < 0) Py_CLEAR(module);
  return module;
}
