// A job has no catalogues of messages, so these functions return the untranslated text, as glibc does in the locale C.
#include "internal.h"
#include <libintl.h>

WEAK char *gettext(const char *text) { return (char *)text; }
WEAK char *dgettext(const char *domain, const char *text) { return (char *)text; }
WEAK char *dcgettext(const char *domain, const char *text, int category) { return (char *)text; }
WEAK char *ngettext(const char *one, const char *several, unsigned long n) { return (char *)(n == 1 ? one : several); }
WEAK char *dngettext(const char *domain, const char *one, const char *several, unsigned long n) { return ngettext(one, several, n); }
WEAK char *textdomain(const char *domain) { return (char *)(domain ?: "messages"); }
WEAK char *bindtextdomain(const char *domain, const char *directory) { return (char *)(directory ?: "/usr/share/locale"); }
WEAK char *bind_textdomain_codeset(const char *domain, const char *codeset) { return (char *)codeset; }
