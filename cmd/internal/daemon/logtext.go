package daemon

import (
	"log/slog"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/events/safetext"
)

// redactAttr hides the secrets of URLs in a log attribute.
func redactAttr(_ []string, a slog.Attr) slog.Attr {
	text := a.Value.String()
	if hidden := safetext.RedactText(text); hidden != text {
		return slog.String(a.Key, hidden)
	}
	return a
}

// plainAttr escapes untrusted text in a log attribute so that it cannot control the terminal. The
// text handler (package tint) quotes values, but in colour mode it passes escape sequences through,
// whether raw or spelled out as \x1b, and it prints messages verbatim. plainAttr also redacts
// secrets in URLs.
func plainAttr(groups []string, a slog.Attr) slog.Attr {
	if len(groups) == 0 && (a.Key == slog.TimeKey || a.Key == slog.LevelKey) {
		return a
	}
	text := a.Value.String()
	plain := strings.ReplaceAll(safetext.RedactText(text), `\x1b`, `\u001b`)
	quoted := strconv.Quote(plain) // the handler quotes values in the same way
	if len(groups) == 0 && a.Key == slog.MessageKey || strings.Contains(plain, "\x1b") ||
		safetext.OneLine(quoted) != quoted {
		plain = safetext.OneLine(plain)
	}
	if plain == text {
		return a
	}
	return slog.String(a.Key, plain)
}
