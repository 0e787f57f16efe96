// These results of long double are beyond the range or the precision of a double. The first call converts an integer.
#include <math.h>
#include <stdio.h>

static unsigned hash(const char *s) { return 0x90000000u + *s; }

int main(void) {
  unsigned long (*volatile wide)(const char *) = (void *)hash;
  printf("%lu\n", wide("a") % 1009);
  volatile long double large = 1000, small = 1e-19L, usual = 0.7L;
  long double results[] = {
      expl(large),   expl(-large),  logl(expl(large)), log10l(expl(large)), log2l(expl(-large)), log2l(large * 1.024L),
      powl(3, large), powl(usual, -large - 0.5L), sinhl(large), coshl(-large), tanhl(usual), expm1l(small), log1pl(small),
      asinhl(large), acoshl(large), atanhl(usual), (expl(usual) - exp(usual)) > 1e-15L,
  };
  for (unsigned i = 0; i < sizeof results / sizeof *results; i++) printf("%.16Lg\n", results[i]);
  printf("%.14Lg %.14Lg %.14Lg\n", tgammal(large), tgammal(usual), erfcl(large / 30));
  printf("%.14Lg %.14Lg\n", erfl(1 / usual), erfl(expl(-large)));

  int exact = 0;
  for (volatile long i = 1; i <= 300; i++)
    exact += (powl(i * i, 0.5L) == i) + (powl(large / 500, 3 * i) == ldexpl(1, 3 * i)) +
             (log2l(ldexpl(1, i)) == i) + (powl(i * i, 1.5L) == i * i * i);
  printf("%d\n", exact);
}
