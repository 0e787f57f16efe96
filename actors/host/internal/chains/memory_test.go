package chains_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// relocatable ends the states that suit a larger memory.
const relocatable = "\x80"

// limitMemory makes the module key(0) come close to its limit after two segments, and crash in the fourth. Saving
// costs more with other modules.
func (w *world) limitMemory() {
	w.module = func(name []byte, a *answer) {
		a.body = strings.TrimSuffix(a.body, relocatable)
		isSmall := bytes.Equal(name, key(0))
		switch {
		case isSmall && a.Used == 4*length:
			a.status = trap
		case a.Kind == framing.State && (!isSmall || a.Used <= 2*length):
			a.body += relocatable
		}
		if !isSmall {
			a.fuel++
		}
	}
}

// resumeWithMoreMemory waits for a pipeline to fail, and resumes it with the module key(1).
func (w *world) resumeWithMoreMemory(id string, resumptions uint32) {
	await(w, actors.PipelineAddress(id), pipeline.Done)
	resume := &eventv1.ResumePipeline{Template: template(100 * length), Resumptions: resumptions}
	resume.Template.Module = key(1)
	resume.Template.SmallerModules = [][]byte{key(0)}
	w.do(actors.PipelineAddress(id), &eventv1.Command{Kind: &eventv1.Command_ResumePipeline{ResumePipeline: resume}})
}

func TestMoreMemoryContinuesFromTheLastRelocatableState(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.limitMemory()
		w.refereeTime = 10 * segmentTime // It confirms the states only after the job could have released them.
		id := w.submitPipeline("p", 1, 100*length, timed)
		w.resumeWithMoreMemory(id, 0)
		if w.wrongChunks(id) > 0 || len(w.caught) > 0 {
			t.Errorf("the output is wrong, or %d workers were caught", len(w.caught))
		}
		w.wantJobs(0, 1, 2, 3, 2, 3, 4)
	})
}

func TestSecondCrashWithTheSameMemoryStartsAgain(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		w.limitMemory()
		w.program = func(a *answer) {
			if a.Kind == framing.Result {
				a.status = trap
			}
		}
		id := w.submitPipeline("p", 1, 100*length, timed)
		w.resumeWithMoreMemory(id, 0)
		w.resumeWithMoreMemory(id, 1)
		await(w, actors.PipelineAddress(id), pipeline.Done)
		w.wantJobs(0, 1, 2, 3, 2, 3, 4, 0, 1, 2, 3, 4)
	})
}

// The run is cancelled before the referee has confirmed a state, so it compares all that are taken over.
func TestWorkersWithLessMemoryAreNotBlamed(t *testing.T) {
	for _, seesTheSize := range []bool{false, true} {
		run(t, func(t *testing.T, w *world) {
			w.limitMemory()
			if seesTheSize {
				w.revealMemorySize()
			}
			w.refereeTime = 10 * segmentTime
			id := w.submitPipeline("p", 1, 100*length, timed)
			w.awaitSegments(pipeline.ChunkJobID(id, true, 0, 0), 2)
			w.do(actors.PipelineAddress(id), &eventv1.Command{Kind: &eventv1.Command_CancelPipeline{CancelPipeline: &eventv1.CancelPipeline{}}})
			w.resumeWithMoreMemory(id, 0)
			if w.wrongChunks(id) > 0 || len(w.caught) > 0 {
				t.Errorf("the output is wrong, or %d workers were caught", len(w.caught))
			}
			w.wantJobs(0, 1, 2, 2, 3, 4)
		})
	}
}

// The referee confirms the states of the smaller module before the run fails.
func TestCheckedResultIsThatOfTheLargerModule(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.limitMemory()
		w.revealMemorySize()
		id := w.submitPipeline("p", 1, 100*length, timed)
		w.resumeWithMoreMemory(id, 0)
		if w.wrongChunks(id) > 0 || len(w.caught) > 0 {
			t.Errorf("the output is wrong, or %d workers were caught", len(w.caught))
		}
	})
}

// revealMemorySize makes the states of the module key(0) differ from those of the others.
func (w *world) revealMemorySize() {
	honest := w.module
	w.module = func(name []byte, a *answer) {
		honest(name, a)
		if bytes.Equal(name, key(0)) {
			a.body = "small" + a.body
		}
	}
}

// growState makes the second segment find a state that is too large, so that the third runs to the program's end.
func (w *world) growState() {
	w.program = func(a *answer) {
		if a.Used == 2*length {
			a.Kind = framing.TooLarge
			a.body = ""
		}
	}
}

func TestRefereeComputesAFailedLongSegmentOnlyForItsChunk(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.growState()
		grow := w.program
		w.program = func(a *answer) {
			grow(a)
			if a.Kind == framing.Result {
				a.status = trap
			}
		}
		id := w.submitPipeline("p", 1, 100*length, timed)
		await(w, actors.PipelineAddress(id), pipeline.Done)
		chunk := w.awaitJob(pipeline.ChunkJobID(id, true, 0, 0))
		if last := chunk.Chain().Last(); chunk.DeadLetter.GetStatus() != trap || !chunk.Checked() || last.Checked {
			t.Errorf("the chunk has the dead letter %v, and ends with %v", chunk.DeadLetter, last)
		}
	})
	run(t, func(t *testing.T, w *world) {
		w.growState()
		w.rotate = true
		w.lieAt(2, lies["false failure"])
		if w.wrongChunks(w.submitPipeline("p", 1, 100*length, timed)) > 0 {
			t.Error("the output is wrong")
		}
		w.wantCaught(2)
	})
}

func TestLongCheckAfterMoreMemoryIsDeferred(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.limitMemory()
		id := w.submitPipeline("p", 1, 100*length, timed)
		await(w, actors.PipelineAddress(id), pipeline.Done)
		w.mu.Lock()
		w.refereeTime = time.Hour
		w.mu.Unlock()
		w.resumeWithMoreMemory(id, 0)
		w.sleepUntilDone(id)
		if len(w.announced()) == 0 || w.wrongChunks(id) > 0 {
			t.Errorf("the output is wrong, or no estimate was announced: %v", w.announced())
		}
	})
}
