// `shardy cc` fits literal formats to the sizes of their arguments. This file does so for the formats in variables.
//
// A layout has a letter for each argument: i for an integer of 32 bits, l for one of 64 bits, L for one of 64 bits that
// follows four bytes of padding, and - for any other type.
#include "internal.h"

#define SKIP_WORD "%.0s" // It takes four bytes of the arguments, and prints nothing.

// A change makes a conversion longer by at most two SKIP_WORDs.
enum { MAX_GROWTH = 2 * sizeof SKIP_WORD, COPIES = 16 };

// A copy must last while the called function uses it, which may print other formats first.
static char *new_copy(size_t size) {
  static char *copies[COPIES];
  static unsigned next;
  char **copy = &copies[next++ % COPIES];
  free(*copy);
  return *copy = __shardy_allocate(size);
}

const char *__shardy_fit_format(const char *format, const char *layout) {
  if (!format || (uintptr_t)format / 65536 >= __builtin_wasm_memory_size(0)) return format; // It is no string.
  char *copy = NULL, *to = NULL;
  const char *copied = format, *verb;
  for (const char *start = strchr(format, '%'); start; start = strchr(verb + 1, '%')) {
    const char *length = start + 1 + strspn(start + 1, "-+ #'0123456789.*");
    verb = length + strspn(length, "hljztLq");
    if (*verb == '%' || *verb == 'm') continue;
    const char *first = layout;
    for (const char *flag = start; flag < length; flag++) layout += *flag == '*' && *layout;
    if (!*verb || !*layout || !strchr("diouxXaAeEfFgGcspn", *verb)) break;
    bool has_stars = layout != first;
    char kind = *layout++;
    bool wants_64 = *length == 'j' || !strncmp(length, "ll", 2), is_glibcs = *length == 'L' || *length == 'q';
    if (kind == '-' || !strchr("diouxX", *verb) || (!is_glibcs && wants_64 == (kind != 'i'))) continue;

    if (!copy) copy = to = new_copy(strlen(format) + 1 + MAX_GROWTH * strlen(first));
    to = mempcpy(to, copied, start - copied);
    copied = verb + 1;
    if (length < verb && *length != 'h') {
      to = stpcpy(mempcpy(to, start, length - start), kind == 'i' ? "l" : "ll");
      *to++ = *verb;
    } else if (kind == 'L' && has_stars) {
      __shardy_fail(format, "this format prints an integer of 64 bits as an int; cast the argument");
    } else { // x86-64 prints the lower half.
      to = stpcpy(to, kind == 'L' ? SKIP_WORD : "");
      to = stpcpy(mempcpy(to, start, copied - start), SKIP_WORD);
    }
  }
  if (copy) strcpy(to, copied);
  return copy ?: format;
}

// Here the layout describes the integers that the arguments point to: i for 32 bits, l for 64, and - if that is unknown.
const char *__shardy_fit_scan(const char *format, const char *layout) {
  char *copy = new_copy(2 * strlen(format) + 1), *to = copy;
  const char *copied = format, *verb;
  for (const char *start = strchr(format, '%'); start; start = strchr(verb + 1, '%')) {
    const char *length = start + 1 + strspn(start + 1, "0123456789$*'m");
    verb = length + strspn(length, "hljztLq");
    if (*verb == '[') {
      verb += verb[1] == '^';
      verb = verb[1] ? strchr(verb + 2, ']') : NULL;
    }
    if (!verb || !*verb) break;
    if (*verb == '%' || start[1] == '*') continue;
    if (memchr(start, '$', length - start)) layout = "";
    char kind = *layout ? *layout++ : '-';
    if (length == verb || *length == 'h' || !strchr("diouxXn", *verb)) continue;
    if (kind == '-' && *length == 'l' && length + 1 == verb)
      __shardy_fail(format, "scanf cannot tell whether this format fills a long, which has 32 bits, or an int64_t; "
                            "use %zd or SCNd64");
    if (kind == '-') continue;
    to = stpcpy(mempcpy(to, copied, length - copied), kind == 'i' ? "l" : "ll");
    copied = verb;
  }
  strcpy(to, copied);
  return copy;
}
