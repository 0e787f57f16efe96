// Every file of pandas is compiled with this header. Much of the code that Cython generates counts references. Calling
// functions for that, instead of expanding CPython's macros, shrinks the module that every worker must compile.
#include <Python.h>

#undef Py_INCREF
#undef Py_XINCREF
#undef Py_DECREF
#undef Py_XDECREF
#define Py_INCREF(object) Py_IncRef((PyObject *)(object))
#define Py_XINCREF Py_INCREF
#define Py_DECREF(object) Py_DecRef((PyObject *)(object))
#define Py_XDECREF Py_DECREF
