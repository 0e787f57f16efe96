// The C library returns an empty string for a whole format if it lacks one conversion, and Python reports no error.
// This file adds the conversions and flags of the GNU C library, which copies those that it does not know.
#include <stdbool.h>
#include <time.h>
#include <wchar.h>
#include <wctype.h>

enum { MAX_CONVERSION = 64 }; // characters, without padding

size_t __real_wcsftime(wchar_t *out, size_t size, const wchar_t *format, const struct tm *time);

struct conversion {
  wchar_t padding; // one of the flags '-', '_' and '0', or 0
  bool upper, swap_case;
  size_t width;
  wchar_t letter;
};

// parse reads the conversion that follows a percent sign, and returns its end.
static const wchar_t *parse(const wchar_t *at, struct conversion *c) {
  for (; *at && wcschr(L"-_0^#", *at); at++) {
    if (*at == '^') c->upper = true;
    else if (*at == '#') c->swap_case = true;
    else c->padding = *at;
  }
  if (iswdigit(*at)) c->width = wcstoul(at, (wchar_t **)&at, 10);
  if (*at == 'E' || *at == 'O') at++;
  c->letter = *at;
  return *at ? at + 1 : at;
}

// expand writes a conversion without regard to its width, and returns the length.
static size_t expand(wchar_t *text, struct conversion c, const struct tm *time) {
  wchar_t letter = c.letter == 'k' ? 'H' : c.letter == 'l' ? 'I' : c.letter == 'P' ? 'p' : c.letter;
  wchar_t format[] = {'%', c.padding, letter, 0};
  size_t length = __real_wcsftime(text, MAX_CONVERSION, format, time);
  bool lower = c.letter == 'P' || (c.swap_case && wcschr(L"pZ", c.letter));
  bool upper = c.upper || (c.swap_case && wcschr(L"aAbBh", c.letter));
  for (size_t i = 0; i < length; i++) {
    text[i] = lower ? towlower(text[i]) : upper ? towupper(text[i]) : text[i];
  }
  return length;
}

size_t __wrap_wcsftime(wchar_t *out, size_t size, const wchar_t *format, const struct tm *time) {
  size_t used = 0;
  while (*format) {
    const wchar_t *text = format;
    struct conversion c = {0};
    format = *format == '%' ? parse(format + 1, &c) : format + 1;
    size_t length = format - text;
    wchar_t expanded[MAX_CONVERSION];
    if (c.letter && wcschr(L"%aAbBcCdDeFgGhHIjklmMnpPrRsStTuUVwWxXyYzZ", c.letter)) {
      if (!c.padding) c.padding = wcschr(L"CdgGHIjmMSuUVwWyY", c.letter) ? '0' : '_';
      length = expand(expanded, c, time);
      text = expanded;
    }
    size_t fill = c.width > length ? c.width - length : 0;
    if (fill + length >= size - used) return 0;
    wmemset(out + used, c.padding == '0' ? '0' : ' ', fill);
    wmemcpy(out + used + fill, text, length);
    used += fill + length;
  }
  if (size) out[used] = 0;
  return used;
}
