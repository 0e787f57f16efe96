// A program with a local array of BYTES bytes. The modules beside it are what link.Prepare made of it in the
// releases that their names state. Never make them again with a later linker. clang-19 compiled it with -O2 and:
//
//   small: -DBYTES=1000
//   large: -DBYTES=100000
//   first: -DBYTES=100000 -Wl,--stack-first
#include <unistd.h>

volatile int limit = BYTES;

int main(void) {
  char buf[BYTES];
  return write(1, buf, read(0, buf, limit)) < 0;
}
