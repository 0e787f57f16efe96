package host

import (
	"slices"
	"testing"
)

func TestWindowLimit(t *testing.T) {
	for name, c := range map[string]struct {
		limited int
		ending  []uint32
		want    int
	}{
		"alone":                          {1, nil, 120_000},
		"beside a small ending pipeline": {2, []uint32{2000}, 59_000},
		"beside pipelines that wait":     {1, slices.Repeat([]uint32{10_900}, 11), 10_000},
	} {
		if got := windowLimit(120_000, c.limited, c.ending); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestTenantGainsNoWindowFromMorePipelines(t *testing.T) {
	got := windowLimits(120_000, map[string]*windowDemand{
		"many": {weight: 1, limited: 100}, "one": {weight: 2, limited: 1}, "stuck": {weight: 1, ending: slices.Repeat([]uint32{10_000}, 50)},
	})
	if got["many"] != 300 || got["one"] != 60_000 {
		t.Errorf("got the limits %v", got)
	}
}
