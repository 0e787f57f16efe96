// A mapping is a copy of the file. The changes to a shared, writable one are written back by msync, munmap and exit.
#include "internal.h"
#include <sys/mman.h>
#include <sys/stat.h>

enum { ALIGNMENT = 4096 };

static struct mapping {
  struct mapping *next;
  char *start;
  char *written; // the content at the last write, so that writes to the file by other means are not undone
  bool shared, anonymous;
  size_t size;
  int fd; // It is -1 unless the mapping is written back.
  off_t offset;
} *mappings;

static int write_back(const struct mapping *m) {
  struct stat file;
  if (m->fd < 0) return 0;
  if (fstat(m->fd, &file)) return -1;
  off_t size = file.st_size - m->offset < m->size ? file.st_size - m->offset : m->size;
  for (off_t end = 0; end < size; end++) {
    off_t begin = end;
    while (end < size && m->start[end] != m->written[end]) end++;
    if (end > begin && pwrite(m->fd, m->start + begin, end - begin, m->offset + begin) != end - begin) return -1;
  }
  memcpy(m->written, m->start, m->size);
  return 0;
}

__attribute__((destructor)) static void write_all_back(void) {
  for (struct mapping *m = mappings; m; m = m->next)
    if (write_back(m)) __shardy_fail("cannot write a mapped file", strerror(errno));
}

static int fill(struct mapping *m, int protection, int flags, int fd) {
  if (!m->size || flags & MAP_FIXED) return fail_with(EINVAL);
  m->start = aligned_alloc(ALIGNMENT, m->size + (m->size < SIZE_MAX));
  if (!m->start) return fail_with(ENOMEM);
  memset(m->start, 0, m->size + 1); // Programs rely on a zero after the end of a text file.
  m->anonymous = flags & MAP_ANONYMOUS && !(flags & MAP_SHARED);
  if (flags & MAP_ANONYMOUS) return 0;
  if (pread(fd, m->start, m->size, m->offset) < 0) return -1;
  m->shared = flags & MAP_SHARED;
  if (!(m->shared && protection & PROT_WRITE)) return 0;
  m->fd = dup(fd);
  if (m->fd < 0) return -1;
  m->written = memcpy(__shardy_allocate(m->size), m->start, m->size);
  return 0;
}

WEAK void *mmap(void *hint, size_t size, int protection, int flags, int fd, off_t offset) {
  struct mapping m = {.next = mappings, .size = size, .fd = -1, .offset = offset};
  if (fill(&m, protection, flags, fd)) {
    free(m.start);
    return MAP_FAILED;
  }
  mappings = memcpy(__shardy_allocate(sizeof m), &m, sizeof m);
  return m.start;
}

static struct mapping **find(char *address) {
  struct mapping **m = &mappings;
  while (*m && (address < (*m)->start || address >= (*m)->start + (*m)->size)) m = &(*m)->next;
  return m;
}

WEAK int msync(void *start, size_t size, int flags) {
  return *find(start) ? write_back(*find(start)) : fail_with(ENOMEM);
}

// A mapping stays allocated if only a part of it is unmapped.
WEAK int munmap(void *start, size_t size) {
  struct mapping **link = find(start), *m = *link;
  if (!m) return fail_with(EINVAL);
  if (write_back(m)) return -1;
  if (start != m->start || size < m->size) return 0;
  *link = m->next;
  if (m->fd >= 0) close(m->fd);
  free(m->written);
  free(m->start);
  free(m);
  return 0;
}

WEAK int mprotect(void *start, size_t size, int protection) {
  struct mapping *m = *find(start);
  if (m && m->shared && m->fd < 0 && protection & PROT_WRITE)
    __shardy_fail(__func__, "a shared mapping of a file cannot become writable; map it with PROT_WRITE");
  return protection & PROT_EXEC ? fail_with(EACCES) : 0;
}

WEAK int madvise(void *start, size_t size, int advice) {
  if (advice != MADV_DONTNEED) return 0;
  struct mapping *m = *find(start);
  if (!m || !m->anonymous) return fail_with(EINVAL);
  size_t rest = m->start + m->size - (char *)start;
  memset(start, 0, size < rest ? size : rest);
  return 0;
}

WEAK int posix_madvise(void *start, size_t size, int advice) { return 0; }
WEAK int mlock(const void *start, size_t size) { return 0; }
WEAK int munlock(const void *start, size_t size) { return 0; }
