/* ioctl refuses this request, as it does on Linux for a file that is not a terminal. */
#ifndef TIOCGWINSZ
#define TIOCGWINSZ 0x5413
#define __NEED_struct_winsize
#include <bits/alltypes.h>
#endif
