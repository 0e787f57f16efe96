#pragma once
#include <sys/cdefs.h>
__BEGIN_DECLS
extern unsigned error_message_count;
void error(int, int, const char *, ...);
void error_at_line(int, int, const char *, unsigned, const char *, ...);
__END_DECLS
