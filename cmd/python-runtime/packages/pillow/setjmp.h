// This header replaces the C library's for Pillow's JPEG codecs. See unwind.c.
#pragma once

typedef char jmp_buf;

int has_unwound(void);
void start_unwinding(void);

#define setjmp(buffer) has_unwound()
#define longjmp(buffer, value) start_unwinding()
