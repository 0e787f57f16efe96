package resumetest

import (
	"bytes"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestStateBeyondTheLimitShowsBothStreams(t *testing.T) {
	soaktest.SkipShort(t)
	run := Fastest(t)
	j := pagesJob(t, compilePages(t), 0, 1, "10 0")
	whole := j.Compare(t, 1, run)
	limit := whole.FuelUsed / 2
	state := j.Segment(t, Start(limit), j.Chunk, run).Output
	c := segment.Chain{Spec: &eventv1.JobSpec{FuelLimit: limit}}
	output, err := c.Scan(bytes.NewReader(state), uint64(len(state)), job.ScanMisfit)
	check(t, err)
	d := longchunk.Diagnosis(c, &eventv1.Segment{End: segment.State, Used: limit + 1}, output, nil)
	stderr, stdout := link.SplitErrors(d.GetStderr())
	if stderr != "begun\n" || stdout == "" || !strings.Contains(string(whole.Output), stdout) {
		t.Errorf("got %v", d)
	}
}
