// This file has the values that a thread keeps under keys, and the destructors of its thread-local variables.
#include "scheduler.h"

enum { DESTRUCTOR_ROUNDS = 4 };

struct destructor {
  struct destructor *next;
  void (*function)(void *);
  void *object;
};

static struct { bool used; unsigned generation; void (*destructor)(void *); } keys[KEYS];

static void destroy_variables(void) {
  pthread_t self = __shardy_current;
  while (self->destructors) {
    struct destructor *d = self->destructors;
    self->destructors = d->next;
    d->function(d->object);
    free(d);
  }
}

void __shardy_destroy_locals(void) {
  destroy_variables();
  for (int i = 0; i < DESTRUCTOR_ROUNDS * KEYS; i++) {
    int key = i % KEYS;
    void *value = keys[key].destructor ? pthread_getspecific(key) : NULL;
    if (!value) continue;
    pthread_setspecific(key, NULL);
    keys[key].destructor(value);
  }
}

int __cxa_thread_atexit(void (*function)(void *), void *object, void *library) {
  pthread_t self = __shardy_current;
  if (!self->stack) atexit(destroy_variables);
  struct destructor *d = __shardy_allocate(sizeof *d);
  *d = (struct destructor){.next = self->destructors, .function = function, .object = object};
  self->destructors = d;
  return 0;
}

WEAK int pthread_key_create(pthread_key_t *key, void (*destructor)(void *)) {
  for (*key = 0; *key < KEYS; ++*key) {
    if (keys[*key].used) continue;
    keys[*key].used = true;
    keys[*key].destructor = destructor;
    return 0;
  }
  return EAGAIN;
}

WEAK int pthread_key_delete(pthread_key_t key) {
  keys[key].used = false;
  keys[key].generation++;
  return 0;
}

WEAK void *pthread_getspecific(pthread_key_t key) {
  return __shardy_current->specific[key].generation == keys[key].generation ? __shardy_current->specific[key].value : NULL;
}

WEAK int pthread_setspecific(pthread_key_t key, const void *value) {
  __shardy_current->specific[key].value = (void *)value;
  __shardy_current->specific[key].generation = keys[key].generation;
  return 0;
}
