// This file has the tasks of OpenMP. A task runs when it is created, which satisfies all dependencies.
#include "internal.h"

// The compiler defines this layout.
struct task {
  void *shared;
  int (*body)(int, struct task *);
  int part;
  int (*destroy)(int, struct task *);
};

// The header precedes a task. An untied task submits itself again for each of its parts.
struct header {
  _Alignas(16) size_t size; // of the task, without its shared variables
  bool has_destructors, running, resubmitted;
};

static struct header *header_of(struct task *t) { return (struct header *)t - 1; }

struct task *__kmpc_omp_task_alloc(void *at, int id, int flags, size_t size, size_t shared_size, void *body) {
  enum { DESTRUCTORS = 8 };
  size = __builtin_align_up(size, _Alignof(struct header));
  struct header *h = __shardy_allocate(sizeof *h + size + shared_size);
  h->size = size;
  h->has_destructors = flags & DESTRUCTORS;
  struct task *t = (struct task *)(h + 1);
  t->shared = (char *)t + size;
  t->body = body;
  return t;
}

void __kmpc_omp_task_begin_if0(void *at, int id, struct task *t) { header_of(t)->running = true; }

void __kmpc_omp_task_complete_if0(void *at, int id, struct task *t) {
  struct header *h = header_of(t);
  h->running = true;
  while (h->resubmitted) {
    h->resubmitted = false;
    t->body(id, t);
  }
  if (h->has_destructors) t->destroy(id, t);
  free(h);
}

int __kmpc_omp_task(void *at, int id, struct task *t) {
  header_of(t)->resubmitted = true;
  if (!header_of(t)->running) __kmpc_omp_task_complete_if0(at, id, t);
  return 0;
}

int __kmpc_omp_task_with_deps(void *at, int id, struct task *t, int count, void *list, int more, void *others) {
  return __kmpc_omp_task(at, id, t);
}

// The pattern has the bounds of the whole loop, and one copy of it runs them. duplicate constructs its private variables.
void __kmpc_taskloop(void *at, int id, struct task *pattern, int deferred, uint64_t *lower, uint64_t *upper, int64_t step,
                     int nogroup, int schedule, uint64_t grain, void (*duplicate)(struct task *, struct task *, int last)) {
  struct header *h = header_of(pattern);
  struct header *copy = memcpy(__shardy_allocate(sizeof *h + h->size), h, sizeof *h + h->size);
  struct task *t = (struct task *)(copy + 1);
  if (duplicate) duplicate(t, pattern, true);
  __kmpc_omp_task(at, id, t);
  __kmpc_omp_task_complete_if0(at, id, pattern);
}

// A task's part of a reduction is the variable itself, since the tasks of a group run one after another.
void *__kmpc_taskred_init(int id, int count, void *variables) { return variables; }
void *__kmpc_task_reduction_get_th_data(int id, void *group, void *variable) { return variable; }

void __kmpc_omp_taskwait_deps_51(void *at, int id, int count, void *list, int more, void *others, int nowait) {}
int __kmpc_omp_taskwait(void *at, int id) { return 0; }
int __kmpc_omp_taskyield(void *at, int id, int part) { return 0; }
void __kmpc_taskgroup(void *at, int id) {}
void __kmpc_end_taskgroup(void *at, int id) {}
