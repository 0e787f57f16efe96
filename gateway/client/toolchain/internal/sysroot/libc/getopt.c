// This getopt finds options after operands, like that of glibc. The one of wasi-libc would silently ignore them.
#include "internal.h"
#include <getopt.h>
#include <stdio.h>

WEAK char *optarg;
WEAK int optind = 1;
WEAK int opterr = 1;
WEAK int optopt = '?';

static char *cluster;           // the remaining letters of a word such as -abc
static int first = 1, last = 1; // The operands that were skipped are the words from first to before last.

struct parse {
  int count;
  char **words;
  const char *letters;
  const struct option *names;
  int *index;
  bool single_dash; // A long option may begin with one dash.
};

static int refuse(const struct parse *p, int result, const char *problem, const char *option) {
  if (opterr && *p->letters != ':') fprintf(stderr, "%s: %s '%s'\n", p->words[0], problem, option);
  return *p->letters == ':' ? result : '?';
}

// move_options moves the words that were consumed since the skipped operands in front of those.
static void move_options(char **words) {
  if (last > optind) last = optind;
  if (first > optind) first = optind;
  for (; last < optind; first++, last++) {
    char *option = words[last];
    memmove(words + first + 1, words + first, (last - first) * sizeof *words);
    words[first] = option;
  }
}

static int short_option(const struct parse *p) {
  char letter[] = {*cluster++, 0};
  const char *known = *letter == ':' ? NULL : strchr(p->letters, *letter);
  if (!*cluster) optind++;
  optopt = *letter;
  if (!known) return refuse(p, '?', "invalid option --", letter);
  if (known[1] != ':') return *letter;
  if (*cluster) {
    optarg = cluster;
    cluster = NULL;
    optind++;
  } else if (known[2] != ':') {
    if (optind >= p->count) return refuse(p, ':', "option requires an argument --", letter);
    optarg = p->words[optind++];
  }
  return *letter;
}

// find returns the option that a name abbreviates, or null if there is none or several.
static const struct option *find(const struct option *o, const char *name) {
  const struct option *found = NULL;
  bool ambiguous = false;
  for (size_t length = strcspn(name, "="); o->name; o++) {
    if (strncmp(o->name, name, length)) continue;
    if (!o->name[length]) return o;
    if (!found) found = o;
    ambiguous |= o->has_arg != found->has_arg || o->flag != found->flag || o->val != found->val;
  }
  return ambiguous ? NULL : found;
}

static int long_option(const struct parse *p, const struct option *o) {
  char *word = p->words[optind++], *equals = strchr(word, '=');
  optopt = o ? o->val : 0;
  if (!o) return refuse(p, '?', "unrecognized or ambiguous option", word);
  if (equals && o->has_arg == no_argument) return refuse(p, '?', "no argument is allowed in", word);
  if (equals) {
    optarg = equals + 1;
  } else if (o->has_arg == required_argument) {
    if (optind >= p->count) return refuse(p, ':', "an argument is required after", word);
    optarg = p->words[optind++];
  }
  if (p->index) *p->index = o - p->names;
  if (!o->flag) return o->val;
  *o->flag = o->val;
  return 0;
}

static bool is_operand(const char *word) { return word[0] != '-' || !word[1]; }

static int next(struct parse p) {
  char order = *p.letters == '+' || *p.letters == '-' ? *p.letters++ : getenv("POSIXLY_CORRECT") ? '+' : 0;
  optarg = NULL;
  if (!optind) {
    optind = 1;
    cluster = NULL;
  }
  if (cluster && *cluster) return short_option(&p);
  cluster = NULL;
  if (optind > p.count) return -1;
  move_options(p.words);
  while (!order && optind < p.count && is_operand(p.words[optind])) last = ++optind;
  if (optind == p.count || !strcmp(p.words[optind], "--")) {
    if (optind < p.count) optind++;
    move_options(p.words);
    optind = last = first;
    return -1;
  }
  char *word = p.words[optind];
  if (is_operand(word)) {
    if (order == '+') return -1;
    optarg = p.words[optind++];
    return 1;
  }
  if (p.names && word[1] == '-') return long_option(&p, find(p.names, word + 2));
  if (p.names && p.single_dash) {
    const struct option *o = find(p.names, word + 1);
    if (!strchr(p.letters, word[1]) || (o && word[2])) return long_option(&p, o);
  }
  cluster = word + 1;
  return short_option(&p);
}

WEAK int getopt(int count, char *const *words, const char *letters) {
  return next((struct parse){count, (char **)words, letters});
}

WEAK int getopt_long(int count, char *const *words, const char *letters, const struct option *names, int *index) {
  return next((struct parse){count, (char **)words, letters, names, index});
}

WEAK int getopt_long_only(int count, char *const *words, const char *letters, const struct option *names, int *index) {
  return next((struct parse){count, (char **)words, letters, names, index, .single_dash = true});
}
