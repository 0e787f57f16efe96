package workcmd

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestProgressDoesNotSubtractFailuresOfEarlierStages(t *testing.T) {
	for want, s := range map[string]*operatorv1.Pipeline{
		"27/30 verified, 3 failed,":       {Stages: 2, Chunks: 30, Settled: 30, Failed: 3},
		"1/1 verified, 0 failed,":         {Stage: 1, Stages: 2, Chunks: 1, Settled: 1},
		"1/1 settled, 3 failed in total,": {Stage: 1, Stages: 2, Chunks: 1, Settled: 1, Failed: 3},
	} {
		p := progress{first: s, last: s}
		if got := p.text(); !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}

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

func TestSegmentsCountAsProgress(t *testing.T) {
	var printed strings.Builder
	p := &progress{app: &core.App{Err: &printed}}
	s := &operatorv1.Pipeline{Chunks: 2, SegmentWarning: "too large", Progress: []*operatorv1.ChunkProgress{{Fuel: 24e11}, {Fuel: 12e11}}}
	if err := errors.Join(p.update(s), p.update(s)); err != nil {
		t.Fatal(err)
	}
	text := printed.String()
	if p.advancedAt.IsZero() || !strings.Contains(text, "2 chunks at 2m0s to 4m0s") || strings.Count(text, "warning: too large") != 1 {
		t.Errorf("the last progress was at %s, and the output is:\n%s", p.advancedAt, text)
	}
}
