package ctxtime

import (
	"testing"
	"time"
)

func TestDelayDoublesUpToTheLimit(t *testing.T) {
	for _, limit := range []time.Duration{time.Millisecond, 4 * time.Second, 4*time.Second + 1, time.Hour} {
		want := min(time.Second, limit)
		for n := range 100 {
			if got := Backoff(time.Second, limit, n); got != want {
				t.Fatalf("Delay(1s, %s, %d) = %s, want %s", limit, n, got, want)
			}
			want = min(2*want, limit)
		}
	}
}

func TestJitterCoversTheUpperHalf(t *testing.T) {
	seen := map[time.Duration]bool{}
	for range 1000 {
		seen[Jitter(4)] = true
	}
	if len(seen) != 3 || !seen[2] || !seen[3] || !seen[4] {
		t.Errorf("Jitter(4ns) returned %v, want 2ns to 4ns", seen)
	}
}
