// qsort is a merge sort, like that of glibc, so that equal elements keep their order as they do on Linux.
#include "internal.h"

struct sort {
  size_t size;
  int (*compare)(const void *, const void *);
  int (*compare_with)(const void *, const void *, void *); // It is used if compare is null.
  void *context;
  char *scratch; // It has the size of the array.
};

// A copy of a variable size is a call into the engine, so the usual sizes are constants.
static inline void copy(char *to, const char *from, size_t size) {
  for (; size >= 8; size -= 8, to += 8, from += 8) memcpy(to, from, 8);
  if (size == 4) memcpy(to, from, 4);
  else if (size) memcpy(to, from, size);
}

// The comparison sees only elements in the array, as the standard requires. The merged ones collect in the scratch.
static void merge_sort(const struct sort *s, char *base, size_t count) {
  if (count < 2) return;
  char *middle = base + count / 2 * s->size, *end = base + count * s->size;
  merge_sort(s, base, count / 2);
  merge_sort(s, middle, count - count / 2);
  char *left = base, *right = middle, *out = s->scratch;
  for (; left < middle && right < end; out += s->size) {
    int order = s->compare ? s->compare(left, right) : s->compare_with(left, right, s->context);
    copy(out, order <= 0 ? left : right, s->size);
    if (order <= 0) left += s->size;
    else right += s->size;
  }
  copy(out, left, middle - left);
  copy(base, s->scratch, right - base);
}

static void sort(struct sort s, void *base, size_t count) {
  char small[1024];
  s.scratch = count * s.size <= sizeof small ? small : __shardy_allocate(count * s.size);
  merge_sort(&s, base, count);
  if (s.scratch != small) free(s.scratch);
}

WEAK void qsort(void *base, size_t count, size_t size, int (*compare)(const void *, const void *)) {
  sort((struct sort){.size = size, .compare = compare}, base, count);
}

WEAK void qsort_r(void *base, size_t count, size_t size, int (*compare)(const void *, const void *, void *), void *c) {
  sort((struct sort){.size = size, .compare_with = compare, .context = c}, base, count);
}
