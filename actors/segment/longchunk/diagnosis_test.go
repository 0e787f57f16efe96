package longchunk

import (
	"bytes"
	"testing"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func FuzzDiagnosisOfAnyState(f *testing.F) {
	for _, pages := range []byte{0, 1, 2, 3, 255} {
		f.Add(append(bytes.Repeat([]byte{'x'}, 9000), pages, 0, 0, 0, 0, 0, 0, 0))
	}
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, state []byte) {
		c := segment.Chain{Spec: &eventv1.JobSpec{FuelLimit: 1}}
		content := framing.Trailer{}.After(state)
		output, err := c.Scan(bytes.NewReader(content), uint64(len(content)), job.ScanMisfit)
		if err != nil {
			t.Fatal(err)
		}
		d := Diagnosis(c, &eventv1.Segment{End: segment.State, Used: 2}, output, nil)
		if text := d.GetStderr(); len(text) > quorum.MaxStderr || !utf8.ValidString(text) {
			t.Errorf("got %q", text)
		}
	})
}
