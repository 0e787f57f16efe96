package tab

import (
	"bytes"
	"flag"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

var (
	longProgram = flag.String("program", "", "a WASI program for TestChunkOutlivesItsWorkers, in place of its short one")
	longInput   = flag.String("input", "400000000", "that program's standard input")
	stay        = flag.Duration("stay", 0, "how long each worker lives; with 0, until one more segment has its verdict")
	segment     = flag.String("segment", "500ms", "the value of --segment")
)

const randomWalk = `#include <stdio.h>
int main(void) {
  unsigned long long x = 1, steps = 0;
  double position = 0;
  scanf("%llu", &steps);
  for (unsigned long long i = 0; i < 4 * steps; i++) {
    x ^= x << 13, x ^= x >> 7, x ^= x << 17;
    position += (int)x * 1e-9;
    if (i % (1 << 27) == 0) printf("%.17g\n", position);
  }
}`

// Each generation of the fleet is a tab and a native worker. Both are killed, and every segment needs both.
func TestChunkOutlivesItsWorkers(t *testing.T) {
	soaktest.Only(t)
	soaktest.Need(t, soaktest.WASICompiler())
	browser := browsertest.Start(t)
	s := site.Open(t, policy.Default())
	program := *longProgram
	if program == "" {
		program = compile(t, "c", randomWalk)
	}
	args := []string{program, "--input", s.WriteFile("input", []byte(*longInput+"\n")), "--time-limit", "6h"}
	id := s.RunForID(append([]string{"run", "--detach", "--segment", *segment}, args...)...)

	begin := time.Now()
	generations := 0
	for segments, done := uint32(0), false; !done; generations++ {
		end := time.Now().Add(*stay)
		before := segments
		worker := s.StartWorker(fmt.Sprint("worker", generations), s.Addr)
		tab := join(s, browser)
		s.Poll("the workers have had their time", func() bool {
			time.Sleep(200 * time.Millisecond)
			segments, done = progress(s, id)
			return done || time.Now().After(end) && (*stay > 0 || segments > before)
		})
		worker.Kill()
		tab.Close()
		t.Logf("%d segments after %s", segments, time.Since(begin).Round(time.Second))
	}
	want, err := exec.CommandContext(t.Context(), site.Binary, append([]string{"wasm", "run"}, args...)...).Output()
	s.Must(err)
	awaitReferee(s)
	t.Logf("the referee has finished after %s", time.Since(begin).Round(time.Second))
	s.AwaitPipeline(id)
	if got := s.PipelineOutput(id); !bytes.Equal(got, want) || len(want) == 0 || generations < 3 {
		t.Errorf("%d generations of workers returned %q, want at least 3 and %q", generations, got, want)
	}
	s.Stop()
	if contradicted := s.ReadHistory().Contradicted(); len(contradicted) > 0 {
		t.Errorf("the workers disagreed: %v", contradicted)
	}
	s.CheckLog()
}

// awaitReferee waits for the end of the only pipeline, for as long as its check advances. The referee computes the whole
// chunk too, and leaves the CPU to the workers, so on two cores it mostly runs after them.
func awaitReferee(s *site.Site) {
	types := []string{"SegmentsConfirmed", "PipelineCompleted", "PipelineFailed"}
	for position, checking := uint64(0), true; checking; {
		position = s.AwaitEvent("the referee has confirmed another segment", position, types, func(e *site.Event) bool {
			_, checking = e.Fact.(*eventv1.SegmentsConfirmed)
			return true
		})
	}
}

// progress describes the only chunk of a pipeline.
func progress(s *site.Site, id string) (segments uint32, settled bool) {
	res, err := s.Pipelines.GetPipeline(s.Context(), &operatorv1.GetPipelineRequest{Id: id})
	s.Must(err)
	for _, chunk := range res.Pipeline.Progress {
		segments = chunk.Segments
	}
	return segments, res.Pipeline.Settled > 0
}
