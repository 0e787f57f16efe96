package admincmd

import (
	"testing"
	"time"
)

func FuzzParseExpiry(f *testing.F) {
	for _, seed := range []string{"90d", "12h", "-1h", "0d", "32767d", "99999d", "2030-01-31T18:00:00Z", "1999-01-31T18:00:00Z", ""} {
		f.Add(seed)
	}
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	f.Fuzz(func(t *testing.T, text string) {
		if us, err := parseExpiry(text, now); err == nil && us < now.UnixMicro() {
			t.Errorf("%q expires in the past, at %d", text, us)
		}
	})
}
