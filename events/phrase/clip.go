package phrase

import (
	"encoding/hex"
	"strings"
	"unicode/utf8"
)

// Clip shortens s to at most limit characters for display. If it shortens s, the last character is
// an ellipsis. The limit must be positive.
func Clip(s string, limit int) string {
	if utf8.RuneCountInString(s) <= limit {
		return s
	}
	end := 0
	for range limit - 1 {
		_, size := utf8.DecodeRuneInString(s[end:])
		end += size
	}
	return s[:end] + "…"
}

// ClipBytes returns at most limit bytes of s as valid UTF-8, which protobuf requires of a string
// field. Each run of invalid bytes becomes a question mark.
func ClipBytes(s string, limit int) string {
	s = strings.ToValidUTF8(s, "?")
	if len(s) <= limit {
		return s
	}
	for limit > 0 && !utf8.RuneStart(s[limit]) {
		limit--
	}
	return s[:limit]
}

// ShortHex returns the first n bytes of a key or hash in hexadecimal.
func ShortHex(b []byte, n int) string { return hex.EncodeToString(b[:min(n, len(b))]) }
