// Freeing an object frees the objects that it refers to, recursively, and cannot fail with RecursionError. CPython's own limit on
// this recursion covers only some types, and does not know the budget of nested calls. call-depth.patch therefore sends every
// container here, and those that are nested too deeply wait until the outermost one has been freed.
#define Py_BUILD_CORE
#include <Python.h>

#include "pycore_object.h"

// Below this budget, deallocations are deferred. The rest is left for __del__ methods and the callbacks of weak references.
enum { DEFERRAL_BUDGET = 800 };

// This many levels are never deferred, so that a file is closed at once even in deeply nested code.
enum { IMMEDIATE_LEVELS = 4 };

static int nesting;

// The deferred objects form lists through their GC headers. The collector must not see an object without references, but some
// deallocators require that it is tracked, so the index records whether it was.
static PyObject *deferred[2];

static void defer(PyObject *object) {
  int tracked = _PyObject_GC_IS_TRACKED(object);
  if (tracked) _PyObject_GC_UNTRACK(object);
  _PyGCHead_SET_PREV(_Py_AS_GC(object), (PyGC_Head *)deferred[tracked]);
  deferred[tracked] = object;
}

static __attribute__((noinline)) void free_deferred(void) {
  while (deferred[0] || deferred[1]) {
    int tracked = deferred[1] != NULL;
    PyObject *object = deferred[tracked];
    deferred[tracked] = (PyObject *)_PyGCHead_PREV(_Py_AS_GC(object));
    if (tracked) _PyObject_GC_TRACK(object);
    Py_TYPE(object)->tp_dealloc(object);
  }
}

void shardy_free_container(PyObject *object) {
  if (nesting >= IMMEDIATE_LEVELS && _Py_CallDepthLeft() < DEFERRAL_BUDGET && _PyObject_IS_GC(object)) {
    defer(object);
    return;
  }
  nesting++;
  Py_TYPE(object)->tp_dealloc(object);
  if (nesting == 1 && (deferred[0] || deferred[1])) free_deferred();
  nesting--;
}
