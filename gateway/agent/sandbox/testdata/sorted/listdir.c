// Lists /data, and copies what its arguments name to standard output.
#include <dirent.h>
#include <stdio.h>
#include <sys/stat.h>

int main(int argc, char **argv) {
  DIR *dir = opendir("/data");
  for (struct dirent *e; dir && (e = readdir(dir));) printf("%s %d\n", e->d_name, e->d_type == DT_REG);
  for (int i = 1; i < argc; i++) {
    struct stat s;
    FILE *f = fopen(argv[i], "r");
    if (!f) {
      perror(argv[i]);
      return 4;
    }
    if (!stat(argv[i], &s)) printf("%lld bytes: ", (long long)s.st_size);
    for (int c; (c = getc(f)) != EOF;) putchar(c);
    fclose(f);
  }
}
