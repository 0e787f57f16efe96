// These headers belong to glibc and GCC.
#include <cpuid.h>
#include <error.h>
#include <ext/numeric>
#include <libintl.h>
#include <linux/limits.h>
#include <mm_malloc.h>
#include <parallel/algorithm>
#include <spawn.h>
#include <stdio.h>
#include <string>
#include <syslog.h>
#include <tr1/functional>
#include <tr1/memory>
#include <tr1/unordered_map>

struct Key {
  int n;
  bool operator==(const Key &other) const { return n == other.n; }
};

namespace std {
namespace tr1 {
template <>
struct hash<Key> {
  size_t operator()(const Key &key) const { return hash<int>()(key.n); }
};
} // namespace tr1
} // namespace std

#define QUERY(leaf, r) __asm__ volatile("cpuid" : "=a"(r[0]), "=b"(r[1]), "=c"(r[2]), "=d"(r[3]) : "0"(leaf), "c"(0))

int main() {
  std::tr1::unordered_map<Key, std::tr1::shared_ptr<int>> map;
  map[Key{7}].reset(new int(8));
  int values[] = {3, 1, 2};
  __gnu_parallel::sort(values, values + 3);
  const unsigned char bytes[] = {200, 1, 7, 0};
  std::basic_string<unsigned char> text(bytes);
  printf("%zu %zu %d\n", text.size(), text.find(bytes + 1), text > text.substr(1));
  unsigned a, b, c, d, r[4];
  QUERY(1, r);
  printf("%d %d %d %s\n", *map[Key{7}], values[0], PATH_MAX, ngettext("one", "several", 2));
  printf("%d %d\n", __get_cpuid(1, &a, &b, &c, &d) && (d & bit_SSE2), (r[2] & bit_SSE4_2) != 0);
  error(0, 0, "counted");
  printf("%u %d\n", error_message_count, setlogmask(0) == LOG_UPTO(LOG_DEBUG));
}
