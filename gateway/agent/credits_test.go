package agent

import (
	"testing"
	"time"
)

func TestCreditsFollowTheWorkload(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		workload
		want int
	}{
		"nothing measured":    {workload{runners: 4, turnaround: 130 * ms}, 8},
		"tiny tasks, near":    {workload{runners: 1, turnaround: ms, run: ms / 2}, 105},
		"tiny tasks, far":     {workload{runners: 1, turnaround: 130 * ms, run: ms / 2}, 621},
		"long tasks":          {workload{runners: 16, turnaround: 100 * ms, run: 10 * time.Second}, 17},
		"slow downlink":       {workload{runners: 2, turnaround: 130 * ms, run: ms, download: 16 * time.Second}, 4},
		"slow uplink":         {workload{runners: 2, turnaround: 130 * ms, run: ms, upload: 16 * time.Second}, 4},
		"transfers overlap":   {workload{runners: 8, turnaround: 25 * ms, run: 8 * time.Second, download: time.Second, upload: time.Second}, 11},
		"large tasks":         {workload{runners: 2, turnaround: 130 * ms, run: ms, bytes: 16 * mebibyte}, 6},
		"tasks beyond memory": {workload{runners: 2, turnaround: 130 * ms, run: ms, bytes: 100 * mebibyte}, 3},
	} {
		if got := c.credits(); got != c.want {
			t.Errorf("%s: %d credits, want %d", name, got, c.want)
		}
	}
}
