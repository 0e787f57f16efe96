// flang reaches a threadprivate variable through this function, where clang uses a thread-local one.
#include <stdbool.h>
#include <string.h>

void *__shardy_allocate(size_t size);

struct copy {
  const void *original;
  struct copy *next;
  _Alignas(16) char value[];
};

static _Thread_local struct copy *copies;
static _Thread_local bool is_first_thread;

__attribute__((constructor)) static void note_first_thread(void) { is_first_thread = true; }

// The first thread uses the variable itself. Every procedure asks for a variable before it uses it, so the first call sees the
// initial value.
void *__kmpc_threadprivate_cached(void *location, int thread, void *original, size_t size, void **initial) {
  if (!*initial) __sync_bool_compare_and_swap(initial, NULL, memcpy(__shardy_allocate(size), original, size));
  if (is_first_thread) return original;
  for (struct copy *c = copies; c; c = c->next) {
    if (c->original == original) return c->value;
  }
  struct copy *c = __shardy_allocate(sizeof *c + size);
  c->original = original;
  c->next = copies;
  copies = c;
  return memcpy(c->value, *initial, size);
}
