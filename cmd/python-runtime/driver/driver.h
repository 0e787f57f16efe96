// The driver is the C program around CPython. Its Python half is the package shardy_runner, which imports it as _shardy.
#pragma once

#include <Python.h>
#include <stdbool.h>

// records.c
PyObject *read_record(PyObject *module, PyObject *offset);
PyObject *unpack_files(PyObject *module, PyObject *directory);
// copy_input writes a part of standard input to an empty file. If it returns false, errno is set.
bool copy_input(int fd, long long offset, long long size);

// clock.c
PyObject *date_readings(PyObject *module, PyObject *unused);
PyObject *unbatch(PyObject *module, PyObject *unused);

// packages.c
void register_packages(void);

// stdin.c
PyObject *replace_stdin(PyObject *module, PyObject *offset);

// module.c
extern PyObject *MalformedInput;
PyObject *init_module(void);
