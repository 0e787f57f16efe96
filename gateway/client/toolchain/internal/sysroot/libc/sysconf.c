// wasi-libc's sysconf gives negative sizes for the memory, and no limit on open files. The linker directs its calls here.
#include "internal.h"

typeof(sysconf) __real_sysconf;

// A program is told the memory of the largest job. If it then takes too much, the error names the remedy, whereas one that
// refused to start with a smaller figure would have none.
long __wrap_sysconf(int name) {
  const long LARGEST_MEMORY = 3584L << 20;
  if (name == _SC_PHYS_PAGES || name == _SC_AVPHYS_PAGES) return LARGEST_MEMORY / __real_sysconf(_SC_PAGESIZE);
  return name == _SC_OPEN_MAX ? OPEN_FILES : __real_sysconf(name);
}
