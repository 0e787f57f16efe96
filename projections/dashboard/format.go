package dashboard

import (
	"encoding/hex"
	"fmt"
	"math"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/projections/internal/narrate"
	"github.com/shardy-network/orchestrator/projections/readmodel"
)

// plain makes text of strangers safe to look at: control characters, and characters that turn the direction of writing
// or cannot be seen, become visible. Escaping for HTML is left to the template.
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
			b.WriteRune(0x2400 + r) // control pictures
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

// clip cuts text to so many characters.
func clip(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	n := 0
	for i := range s {
		if n == limit-1 {
			return s[:i] + "…"
		}
		n++
	}
	return s
}

// words turns an identifier into words: ACK_TIMEOUT and ack_timeout become "ack timeout".
func identifierWords(s string) string { return strings.ToLower(strings.ReplaceAll(s, "_", " ")) }

// capital writes the first letter large.
func capitalize(s string) string {
	r, n := utf8.DecodeRuneInString(s)
	if n == 0 || r == utf8.RuneError {
		return s
	}
	return string(unicode.ToUpper(r)) + s[n:]
}

// enumWords names a value of a protobuf enum without the prefix that all its values share. It is "" for unspecified.
func enumWords(name, prefix string) string {
	name = strings.TrimPrefix(name, prefix)
	if name == "UNSPECIFIED" {
		return ""
	}
	return identifierWords(name)
}

// shortID shows the beginning and the end of a long id.
func shortID(id string) string {
	id = sanitize(id)
	if len(id) <= 14 {
		return id
	}
	if utf8.ValidString(id) && utf8.RuneCountInString(id) == len(id) {
		return id[:8] + "…" + id[len(id)-4:]
	}
	return clip(id, 14)
}

// shortKey shows a key or a hash.
func shortKey(b []byte) string {
	if len(b) == 0 {
		return "–"
	}
	return shortID(hex.EncodeToString(b))
}

// thousands writes a number with thin separators, for example 12 345.
func formatCount[T int | int32 | int64 | uint | uint32 | uint64](n T) string {
	return narrate.Thousands(n)
}

// counted writes a count of the read model. One under filters may end at the model's limit.
func formatFilteredCount(n int64, filtered bool) string {
	if filtered && n >= readmodel.CountLimit {
		return formatCount(n) + "+"
	}
	return formatCount(n)
}

// anyCount is thousands for templates.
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

// sizeOf writes bytes in binary units, three digits: 1.50 MiB.
func formatBytes(n uint64) string { return narrate.Size(n) }

// rateOf writes a number a second.
func formatRate(f float64) string {
	switch {
	case f <= 0 || math.IsNaN(f) || math.IsInf(f, 0):
		return "0"
	case f >= 1000:
		return formatCount(int64(math.Round(f)))
	}
	return narrate.ThreeDigits(f)
}

// gops writes million operations a second.
func formatGOPS(million uint64) string { return narrate.ThreeDigits(float64(million)/1000) + " GOPS" }

// gflops writes milli-GFLOPS.
func formatGFLOPS(milli uint64) string { return narrate.GFLOPS(milli) }

// lasting writes a duration for people: 850 µs, 12 ms, 3.2 s, 4 min 10 s, 3 h 5 min, 2 d 4 h.
func formatDuration(d time.Duration) string { return narrate.Duration(d) }

// ago writes how long a time lies back: "now", "5 s ago", "3 min ago", "in 2 h". app.js writes the same words.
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

// exact writes a time in full.
func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05.000 UTC") }
