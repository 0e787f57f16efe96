package dashboard

import (
	"encoding/hex"
	"fmt"
	"math"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/internal/narrate"
	"github.com/shardy-network/orchestrator/projections/readmodel"
)

// sanitize makes untrusted text safe to display. It replaces control characters, bidirectional
// overrides and other invisible characters with visible ones. HTML escaping is left to the
// template.
func sanitize(s string) string {
	clean := true
	for _, r := range s {
		if isInvisible(r) {
			clean = false
			break
		}
	}
	if clean {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		switch {
		case r == utf8.RuneError:
			b.WriteRune('\uFFFD')
		case r < 0x20:
			b.WriteRune(0x2400 + r) // Unicode Control Pictures block
		case r == 0x7f:
			b.WriteRune('\u2421')
		case isInvisible(r):
			fmt.Fprintf(&b, "[U+%04X]", r)
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

func isInvisible(r rune) bool {
	return r < 0x20 || r == 0x7f || r == utf8.RuneError || r != ' ' && (unicode.Is(unicode.Cc, r) || unicode.Is(unicode.Cf, r) ||
		unicode.Is(unicode.Zl, r) || unicode.Is(unicode.Zp, r) || unicode.Is(unicode.Co, r))
}

// identifierWords turns an identifier into lower-case words. Both ACK_TIMEOUT and ack_timeout
// become "ack timeout".
func identifierWords(s string) string { return strings.ToLower(strings.ReplaceAll(s, "_", " ")) }

// capitalize converts the first letter of s to upper case.
func capitalize(s string) string {
	r, n := utf8.DecodeRuneInString(s)
	if n == 0 || r == utf8.RuneError {
		return s
	}
	return string(unicode.ToUpper(r)) + s[n:]
}

// enumWords returns the name of a protobuf enum value as words, without the given prefix. It
// returns "" for the unspecified value.
func enumWords(name, prefix string) string {
	name = strings.TrimPrefix(name, prefix)
	if name == "UNSPECIFIED" {
		return ""
	}
	return identifierWords(name)
}

// shortID abbreviates a long ID to its start and end.
func shortID(id string) string {
	id = sanitize(id)
	if len(id) <= 14 {
		return id
	}
	if utf8.ValidString(id) && utf8.RuneCountInString(id) == len(id) {
		return id[:8] + "…" + id[len(id)-4:]
	}
	return phrase.Clip(id, 14)
}

// shortKey formats a key or hash as abbreviated hex, or as a dash if it is empty.
func shortKey(b []byte) string {
	if len(b) == 0 {
		return "–"
	}
	return shortID(hex.EncodeToString(b))
}

// formatCount formats n with narrow spaces as thousands separators, for example 12 345.
func formatCount[T int | int32 | int64 | uint | uint32 | uint64](n T) string {
	return narrate.Thousands(n)
}

// formatFilteredCount formats a count from the read model. A filtered count stops at
// readmodel.CountLimit and is then shown with a plus sign.
func formatFilteredCount(n int64, filtered bool) string {
	if filtered && n >= readmodel.CountLimit {
		return formatCount(n) + "+"
	}
	return formatCount(n)
}

// formatAnyCount is formatCount for templates, which cannot call generic functions.
func formatAnyCount(n any) (string, error) {
	switch n := n.(type) {
	case int:
		return formatCount(n), nil
	case int32:
		return formatCount(n), nil
	case int64:
		return formatCount(n), nil
	case uint:
		return formatCount(n), nil
	case uint32:
		return formatCount(n), nil
	case uint64:
		return formatCount(n), nil
	}
	return "", fmt.Errorf("count: %T is not an integer", n)
}

// formatBytes formats a size in binary units with three significant digits, for example 1.50 MiB.
func formatBytes(n uint64) string { return narrate.Size(n) }

// formatRate formats a rate, without its unit.
func formatRate(f float64) string {
	switch {
	case f <= 0 || math.IsNaN(f) || math.IsInf(f, 0):
		return "0"
	case f >= 1000:
		return formatCount(int64(math.Round(f)))
	}
	return narrate.ThreeDigits(f)
}

// formatGOPS formats millions of operations per second as GOPS.
func formatGOPS(million uint64) string { return narrate.ThreeDigits(float64(million)/1000) + " GOPS" }

// formatGFLOPS formats MFLOPS as GFLOPS.
func formatGFLOPS(milli uint64) string { return narrate.GFLOPS(milli) }

// formatDuration formats d for display, for example 850 µs, 12 ms, 3.2 s, 4 min 10 s, 3 h 5 min or
// 2 d 4 h.
func formatDuration(d time.Duration) string { return narrate.Duration(d) }

// formatRelative formats t relative to now, for example "now", "5 s ago" or "in 2 h". app.js must
// produce the same text.
func formatRelative(t, now time.Time) string {
	d := now.Sub(t)
	switch {
	case d < 0 && d > -time.Second, d >= 0 && d < time.Second:
		return "now"
	case d < 0:
		return "in " + formatRoughDuration(-d)
	}
	return formatRoughDuration(d) + " ago"
}

func formatRoughDuration(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%d s", d/time.Second)
	case d < time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", d/time.Hour)
	}
	return fmt.Sprintf("%d d", d/(24*time.Hour))
}

// formatTime formats t in UTC with millisecond precision.
func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05.000 UTC") }
