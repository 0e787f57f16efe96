/* fcntl refuses these commands with EINVAL. */
#ifndef F_SETLK
#define F_DUPFD 0
#define F_GETLK 5
#define F_SETLK 6
#define F_SETLKW 7
#define F_RDLCK 0
#define F_WRLCK 1
#define F_UNLCK 2
#define O_LARGEFILE 0
#define O_NDELAY O_NONBLOCK
#endif
