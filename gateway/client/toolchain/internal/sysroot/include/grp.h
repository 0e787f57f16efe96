#pragma once
#include <sys/types.h>
__BEGIN_DECLS
struct group {
  char *gr_name, *gr_passwd;
  gid_t gr_gid;
  char **gr_mem;
};
struct group *getgrgid(gid_t);
struct group *getgrnam(const char *);
__END_DECLS
