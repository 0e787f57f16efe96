// Results that the standard leaves open equal those of GCC's library.
#include <algorithm>
#include <cstdio>
#include <numeric>
#include <random>
#include <vector>
using namespace std;

void print(const char *step, const vector<int> &v) {
  printf("%s %u\n", step, accumulate(v.begin(), v.end(), 0u, [](unsigned hash, int x) { return hash * 31 + x; }));
}

bool coarsely(int a, int b) { return a % 7 < b % 7; }

template <class Generator> void draw(Generator g) {
  normal_distribution<> normal(1, 2);
  for (int bits = 0; bits < 63; bits++) {
    printf("%lld ", uniform_int_distribution<long long>(-1, (1LL << bits) - 2 + bits % 2)(g));
    printf("%d ", uniform_int_distribution<>(-bits, 6)(g));
    printf("%.9g ", normal(g));
    printf("%.9g ", uniform_real_distribution<>(2, 5)(g));
    printf("%.9g ", exponential_distribution<>(2)(g));
    printf("%d\n", bernoulli_distribution(0.3)(g));
  }
  for (int size : {0, 1, 2, 3, 16, 17, 100, 1001, 70000}) {
    vector<int> v(size);
    iota(v.begin(), v.end(), 0);
    shuffle(v.begin(), v.end(), g);
    print("shuffle", v);
    sort(v.begin(), v.end(), coarsely);
    print("sort", v);
    random_shuffle(v.begin(), v.end());
    print("random_shuffle", v);
    make_heap(v.begin(), v.end(), coarsely);
    print("make_heap", v);
    sort_heap(v.begin(), v.end(), coarsely);
    print("sort_heap", v);
  }
}

int main() {
  draw(default_random_engine(5));
  draw(mt19937(5));
  draw(mt19937_64(5));
}
