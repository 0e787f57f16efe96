package dispatch_test

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/events/blocks"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func blockWorker(name string) dispatch.Worker {
	w := worker(name)
	w.ChunkBytes = blocks.MaxBytes
	return w
}

func TestLargeContentWaitsForWorkersWithBlocks(t *testing.T) {
	for name, edit := range map[string]func(*eventv1.JobSpec){
		"input":  func(s *eventv1.JobSpec) { s.Input = &eventv1.BlobRef{Size: 500e6} },
		"shared": func(s *eventv1.JobSpec) { s.Shared = []*eventv1.BlobRef{{Size: 1 << 30}, {Size: 1}} },
		"output": func(s *eventv1.JobSpec) { s.Output = &eventv1.OutputSpec{MaxBytes: 1e9} },
	} {
		t.Run(name, func(t *testing.T) {
			m := dispatch.New(dispatch.Config{})
			s := seek("large", 0)
			edit(s.Spec)
			m.Seek(s)
			tab := worker("tab")
			tab.SharedData = true
			m.Ready(tab)
			expect(t, m, "")
			if why := strings.Join(m.Explain("large"), "\n"); !strings.Contains(why, "1 unable to transfer so large") {
				t.Error(why)
			}
			native := blockWorker("native")
			native.SharedData = true
			m.Ready(native)
			expect(t, m, "large/0>native")
		})
	}
}

func TestJobMovesToWorkersWithBlocksOnlyIfThereAreEnough(t *testing.T) {
	for natives, want := range []bool{false, false, true} {
		m := dispatch.New(dispatch.Config{})
		s := seek("job", 0)
		s.Spec.Output = &eventv1.OutputSpec{MaxBytes: 1e9, MaxBytesIsDefault: true}
		m.Seek(s)
		m.Ready(worker("tab"))
		m.Ready(worker("released"))
		for _, name := range []string{"a", "b"}[:natives] {
			w := blockWorker(name)
			w.Credits = 0
			m.Ready(w)
		}
		if lacks := m.Stats().LacksLargeContent; lacks == want {
			t.Errorf("with %d native workers, LacksLargeContent is %t", natives, lacks)
		}
		m.ExpectLargeOutput("job")
		if waits := len(m.Match(0, 0, 9)) == 0; waits != want {
			t.Errorf("with %d busy native workers, the job waits: %t", natives, waits)
		}
	}
}

func TestVoteMemoryNeedsTwoNetworks(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	for i, c := range []struct {
		network      string
		memory, want uint64
	}{{"home", 2048 * mib, 0}, {"home", 2048 * mib, 0}, {"lab", 512 * mib, 512 * mib}, {"office", 3584 * mib, 2048 * mib}} {
		w := worker(string(rune('a' + i)))
		w.Group = c.network
		w.ClaimedMemoryBytes = c.memory
		m.Ready(w)
		if got := m.Stats().VoteMemoryBytes; got != c.want {
			t.Errorf("after %d workers: got %d, want %d", i+1, got, c.want)
		}
	}
}
