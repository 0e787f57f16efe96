// This program divides the number in the file of its first argument by the one on standard input.
#include <stdio.h>
#include <stdlib.h>

__attribute__((noinline)) int atoms_per_cell(int atoms, int cells) { return atoms / cells; }

__attribute__((noinline)) void search(void) {
  for (volatile int go = 1; go;) {}
}

int main(int argc, char **argv) {
  int atoms, cells;
  if (fscanf(fopen(argv[1], "r"), "%d", &atoms) != 1 || scanf("%d", &cells) != 1) return 2;
  printf("chunk %s has %d atoms\n", getenv("SHARDY_CHUNK"), atoms);
  if (cells < 0) search();
  fprintf(fopen("result", "w"), "%lu\n", atoms_per_cell(atoms, cells) * 10000000ul);
}
