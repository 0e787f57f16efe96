package chains_test

import (
	"cmp"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/stored"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var timed = &eventv1.SampleSpec{CoversOmissions: true}

var lies = map[string]func(*answer){
	"wrong state":    func(a *answer) { a.body += "x" },
	"poisoned state": func(a *answer) { a.body += poison },
	"false end":      func(a *answer) { a.Kind, a.body = framing.Result, "early" },
	"false failure":  func(a *answer) { a.status = trap },
	"no progress":    func(a *answer) { a.Used -= a.fuel },
	"other settings": func(a *answer) { a.MinLength = 1 },
	"invented fuel":  func(a *answer) { a.fuel *= 3 },
}

// lieAt makes the workers of the first job for a segment lie. The host may deliver the segment's next job before the world
// has observed that they were caught, because it notifies observers in order only for each entity.
func (w *world) lieAt(index uint32, lie func(*answer)) {
	w.lie = func(spec *eventv1.JobSpec, a *answer) {
		if spec.Segment.Index == index && w.tasks[len(w.tasks)-1].Job == w.firstJob(index) {
			lie(a)
		}
	}
}

func (w *world) wantResult(id, want string) {
	w.t.Helper()
	s := w.awaitJob(id)
	if !proto.Equal(s.Verdict.GetOutput(), segment.RefOf([]byte(want))) || s.Verdict.Fuel != w.segments*length {
		w.t.Fatalf("the job is %s: %v %v", s.Phase, s.Verdict, s.DeadLetter)
	}
}

func TestOnlyTheFirstWrongSegmentIsBlamed(t *testing.T) {
	soaktest.SkipShort(t)
	for name, lie := range lies {
		for _, refereeTime := range []time.Duration{segmentTime / 4, 2 * segmentTime} {
			t.Run(fmt.Sprint(name, "/", refereeTime), func(t *testing.T) {
				run(t, func(t *testing.T, w *world) {
					w.rotate = true
					w.refereeTime = refereeTime
					w.lieAt(2, lie)
					if w.wrongChunks(w.submitPipeline("p", 1, 100*length, timed)) > 0 {
						t.Error("the output is wrong")
					}
					w.wantCaught(2)
				})
			})
		}
	}
}

func TestSingleJobFailsOnlyByItself(t *testing.T) {
	for _, name := range []string{"poisoned state", "false failure"} {
		run(t, func(_ *testing.T, w *world) {
			w.rotate = true
			w.lieAt(2, lies[name])
			w.wantResult(w.submitJob("chunk"), "chunk")
			w.wantCaught(2)
		})
	}
	run(t, func(t *testing.T, w *world) {
		id := w.submitJob(poison)
		if s := w.awaitJob(id); s.DeadLetter.GetStatus() != trap || !s.Checked() {
			t.Errorf("got %v, want a trap that the referee has confirmed", s.DeadLetter)
		}
		w.do(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_RequeueJob{RequeueJob: &eventv1.RequeueJob{}}})
		w.awaitJob(id)
		w.wantJobs(0, 1, 2, 3, 4, 0, 1, 2, 3, 4)
	})
}

// No worker can compute the segment after a forged state.
func TestUndecidedSegmentMayFollowFromAForgedState(t *testing.T) {
	for forged, want := range map[bool]job.Phase{true: job.Verified, false: job.DeadLettered} {
		run(t, func(t *testing.T, w *world) {
			if forged {
				w.lieAt(0, lies["wrong state"])
			}
			id := w.submitJob("chunk")
			for n := range uint32(segment.MaxUndecided) {
				s := await(w, actors.JobAddress(id), func(s job.State) bool { return s.Chain().Serial == n+1 })
				w.cancel(s.Chain().NextJob())
			}
			if s := w.awaitJob(id); s.Phase != want || forged && s.Verdict.Output.Size != 5 {
				t.Errorf("the job is %s, want %s: %v", s.Phase, want, s.Verdict)
			}
		})
	}
}

func (w *world) cancel(id string) {
	await(w, actors.JobAddress(id), func(s job.State) bool { return s.Phase == job.Open })
	w.do(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{}}})
}

func TestDisputeCostsOneSegment(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		w.lieAt(2, func(a *answer) { a.body = fmt.Sprint(len(w.tasks)) })
		w.wantResult(w.submitJob("chunk"), "chunk")
		w.wantRefereeRuns(1)
	})
}

func TestCorrectedSegmentCorrectsItsJob(t *testing.T) {
	for _, refereeTime := range []time.Duration{segmentTime, 10 * segmentTime} { // The second finds the job verified.
		run(t, func(_ *testing.T, w *world) {
			w.refereeTime = refereeTime
			liars := 0
			w.lieAt(1, func(a *answer) { // One honest worker is outvoted.
				liars++
				if liars > 1 {
					a.body += "x"
				}
			})
			id := w.submitJob("chunk")
			await(w, actors.JobAddress(id), func(s job.State) bool { return s.Verdict.GetOutput().GetSize() == 5 })
			w.wantResult(id, "chunk")
		})
	}
}

func TestDeletionDoesNotWaitForTheReviewOfAReusedChunk(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.refereeTime = time.Hour
		s := w.awaitJob(w.submitJob("chunk"))
		to := actors.JobAddress(s.ID)
		reuse := &eventv1.ReuseVerdict{Spec: proto.CloneOf(s.Spec), Policy: s.Policy}
		reuse.Spec.Pipeline = s.ID
		w.do(to, &eventv1.Command{Kind: &eventv1.Command_ReuseVerdict{ReuseVerdict: reuse}})
		drop := &eventv1.DropSegments{Job: s.Chain().Segments[0].Job}
		w.do(to, &eventv1.Command{Kind: &eventv1.Command_DropSegments{DropSegments: drop}})
		deletion := &eventv1.DeleteContent{Deleted: new(eventv1.ContentDeleted)}
		s = await(w, to, func(s job.State) bool {
			w.host.Tell(to, &eventv1.Command{Kind: &eventv1.Command_DeleteContent{DeleteContent: deletion}}, nil)
			return s.Deleted != nil
		})
		if !s.DeadLetter.GetCorrects() {
			t.Errorf("the wrong verdict stands: %v", s.Verdict)
		}
	})
}

func TestRestartRepeatsNoFinishedSegment(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.refereeTime = 3 * segmentTime / 2
		id := w.submitPipeline("p", 1, 100*length, timed)
		await(w, actors.JobAddress(pipeline.ChunkJobID(id, true, 0, 0)), func(s job.State) bool { return s.Chain().Confirmed == 2 })
		w.restart(id)
		if w.wrongChunks(id) > 0 {
			t.Error("the output is wrong")
		}
		w.wantJobs(0, 1, 2, 3, 4)
		w.wantRefereeRuns(5)
	})
}

func TestResumptionContinuesFromTheLastState(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		id := w.submitPipeline("p", 1, 3*length+length/2, timed)
		await(w, actors.PipelineAddress(id), pipeline.Done)
		if d := w.awaitJob(pipeline.ChunkJobID(id, true, 0, 0)).DeadLetter; d.GetStatus() != outOfFuel {
			t.Fatalf("got the dead letter %v", d)
		}
		resume := &eventv1.ResumePipeline{Template: template(5 * length)}
		w.do(actors.PipelineAddress(id), &eventv1.Command{Kind: &eventv1.Command_ResumePipeline{ResumePipeline: resume}})
		if w.wrongChunks(id) > 0 {
			t.Error("the output is wrong")
		}
		w.wantJobs(0, 1, 2, 3, 3, 4)
	})
}

func TestRefereeContinuesAResumedChunk(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		w.segments = 20
		w.refereeTime = 3 * segmentTime / 2
		id := w.submitPipeline("p", 1, 18*length+length/2, timed)
		await(w, actors.PipelineAddress(id), pipeline.Done)
		runs := func() int {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.refereeRuns
		}
		before := runs()
		resume := &eventv1.ResumePipeline{Template: template(100 * length)}
		w.do(actors.PipelineAddress(id), &eventv1.Command{Kind: &eventv1.Command_ResumePipeline{ResumePipeline: resume}})
		if w.wrongChunks(id) > 0 || runs()-before > 3 {
			t.Errorf("the output is wrong, or the referee computed %d segments where two were left", runs()-before)
		}
	})
}

// The last segment is always computed again, because it has no state to take over.
func TestCatchRecomputesOnlyThatWorkersSegments(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		w.rotate = true
		w.refereeTime = 5 * segmentTime
		id := w.submitPipeline("p", 1, 100*length, timed)
		worker := w.awaitSegments(pipeline.ChunkJobID(id, true, 0, 0), 3).Segments[1].Workers[0].Worker
		w.mu.Lock()
		w.caught = append(w.caught, worker)
		w.mu.Unlock()
		w.wrongChunks(id)
		w.wantJobs(0, 1, 2, 3, 4, 1, 4)
	})
}

func TestRestRunsAsOneJobIfTheStateIsTooLarge(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		w.growState()
		w.wantResult(w.submitJob("chunk"), "chunk")
		w.wantJobs(0, 1, 2)
	})
}

func TestLateStopGetsMoreFuel(t *testing.T) {
	run(t, func(_ *testing.T, w *world) {
		w.segments = 10
		w.program = func(a *answer) {
			if a.Used == 2*length {
				a.Used += 7 * length
				a.fuel += 7 * length
			}
		}
		w.wantResult(w.submitJob("chunk"), "chunk")
		w.wantJobs(0, 1, 1, 2)
	})
}

func TestOnlyLongSegmentsOutlastTheMaximumTimeout(t *testing.T) {
	const hour = 360 * length
	for name, c := range map[string]struct {
		length, late uint64
		outlasts     bool
	}{
		"short":     {length: length},
		"long":      {length: 2 * hour, outlasts: true},
		"late stop": {length: length, late: 2 * hour, outlasts: true},
	} {
		run(t, func(t *testing.T, w *world) {
			w.program = func(a *answer) {
				a.Used += c.late
				a.fuel += c.late
			}
			spec := template(12 * hour)
			spec.SegmentFuel = c.length
			chunk := w.awaitJob(w.submit("chunk", spec, jobPolicy()))
			got := w.awaitJob(chunk.Chain().Segments[0].Job).Policy.MaxExecutionTimeoutMs
			if outlasts := time.Duration(got)*time.Millisecond > 12*time.Hour; outlasts != c.outlasts {
				t.Errorf("%s: the timeout is at most %d ms", name, got)
			}
		})
	}
}

func TestSegmentThatPassesTheLimitShowsTheOutput(t *testing.T) {
	for _, referee := range []eventv1.RefereeMode{jobPolicy().Referee, eventv1.RefereeMode_REFEREE_MODE_NEVER} {
		run(t, func(t *testing.T, w *world) {
			p := jobPolicy()
			p.Referee = referee
			s := w.awaitJob(w.submit("best so far", template(w.segments*length-1), p))
			if s.DeadLetter.GetStatus() != outOfFuel || !strings.HasSuffix(s.Diagnosis().GetStderr(), "best so far") {
				t.Errorf("%v: got %v with the diagnosis %v", referee, s.DeadLetter, s.Diagnosis())
			}
		})
	}
}

func TestCancellationEndsTheSegment(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		id := w.submitJob("chunk")
		current := actors.JobAddress(w.awaitSegments(id, 1).NextJob())
		await(w, current, func(s job.State) bool { return s.Phase == job.Open })
		w.cancel(id)
		if s := w.awaitJob(current.ID); s.Phase != job.Cancelled {
			t.Errorf("the segment is %s", s.Phase)
		}
	})
}

var runs = flag.Int("runs", 0, "the number of runs for each attack on the statement; 0 follows soaktest.Size")

// All workers collude, and spoil just enough chunks to make the statement false. The draws follow from the pipelines'
// names, so the outcome is the same every time.
func TestStatementHolds(t *testing.T) {
	soaktest.SkipShort(t)
	const chunks, spoiled = 12, 6
	attacks := []string{"wrong state", "false end", "false failure", "poisoned state"}
	runs := cmp.Or(*runs, soaktest.Size(0, 10, 25))
	total := 0
	for _, name := range attacks {
		worse := 0
		for seed := range runs {
			run(t, func(_ *testing.T, w *world) {
				w.segments = 3
				w.refereeTime = segmentTime / 4
				w.lie = func(spec *eventv1.JobSpec, a *answer) {
					if spec.Chunk < spoiled && spec.Segment.Index == 1 {
						lies[name](a)
					}
				}
				bound := &eventv1.SampleSpec{MaxWrongPerMillion: 1e6 * spoiled / chunks, CoversOmissions: true}
				if w.wrongChunks(w.submitPipeline(fmt.Sprint(name, seed), chunks, 100*length, bound)) >= spoiled {
					worse++
				}
			})
		}
		t.Logf("%s: %d of %d runs were worse than their statement", name, worse, runs)
		total += worse
	}
	if 20*total > len(attacks)*runs {
		t.Error("that is more than 5%")
	}
}

// The world also checks that no temporary file is left.
func TestCheckKeepsLargeStatesInFiles(t *testing.T) {
	const stateBytes = stored.SmallBytes + 1
	run(t, func(t *testing.T, w *world) {
		w.segments = 3 * (stateBytes << 18) / length // A segment lasts for 2^18 units of fuel for each byte of its state.
		w.rotate = true
		most := uint64(0)
		w.program = func(a *answer) {
			most = max(most, w.temp.Used())
			a.body = strings.TrimRight(a.body, " ")
			if a.Kind == framing.State {
				a.body += strings.Repeat(" ", stateBytes-len(a.body))
			}
		}
		w.lieAt(2, lies["wrong state"])
		if w.wrongChunks(w.submitPipeline("p", 1, 2*w.segments*length, timed)) > 0 {
			t.Error("the output is wrong")
		}
		w.wantCaught(2)
		if most < stateBytes || most > 3*stateBytes {
			t.Errorf("the temporary files have had %d bytes", most)
		}
	})
}
