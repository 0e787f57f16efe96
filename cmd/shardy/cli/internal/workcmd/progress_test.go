package workcmd

import (
	"testing"
	"time"
)

func TestEstimateText(t *testing.T) {
	for _, c := range []struct {
		took       time.Duration
		done, left uint64
		want       string
	}{
		{10 * time.Second, 10, 30, ", about 30s left"},
		{time.Minute, 1, 100, ", about 1h40m left"},
		{time.Minute, 1, 12, ", about 12m left"},
		{time.Second, 10, 30, ""}, // too early to estimate
		{time.Minute, 0, 30, ""},
		{time.Minute, 30, 0, ""},
	} {
		if got := estimateText(c.took, c.done, c.left); got != c.want {
			t.Errorf("%d of %d in %s: %q, want %q", c.done, c.done+c.left, c.took, got, c.want)
		}
	}
}
