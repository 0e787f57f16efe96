package deleter

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/actors/verification/ringer"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/manifest"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/projections/audit"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var manySegments = flag.Int("segments", 2000, "the number of segments after which the stored states are counted again")

const (
	segmentTime = 2 * time.Second
	// settleTime suffices for the expiry of a copy, and for a cleanup.
	settleTime = 3 * cleanupDelay
)

// A fleet is a member with scripted workers. The program's state is its chunk.
type fleet struct {
	*member
	length uint64 // of the program, in segments

	mu       sync.Mutex
	states   map[string]bool // the inputs and outputs of segments that may still be stored
	recorded int
	lies     func(actors.Task) bool
}

func runFleet(t *testing.T, length uint64, test func(*testing.T, *fleet)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.segments = true
		f := &fleet{member: w.start("a", true), length: length, states: map[string]bool{}}
		f.put("module")
		f.host.Observe(func(_ actors.Address, facts []events.Fact) {
			f.mu.Lock()
			defer f.mu.Unlock()
			if _, ok := facts[0].(*eventv1.SegmentsRecorded); ok {
				f.recorded++
			}
		})
		for i := range byte(6) {
			f.host.WorkerReady(dispatch.Worker{
				Key: bytes.Repeat([]byte{i + 1}, 32), Tier: 3, MemoryBytes: 1 << 40, ChunkBytes: 1 << 30, FuelPerMs: 1e8, Credits: 64, Cores: 64,
			})
		}
		ctx, stop := context.WithCancel(t.Context())
		var working sync.WaitGroup
		defer working.Wait()
		defer stop()
		working.Go(func() {
			for ctx.Err() == nil {
				select {
				case task := <-f.tasks:
					working.Go(func() { f.compute(task) })
				case <-ctx.Done():
				}
			}
		})
		test(t, f)
	})
}

func (f *fleet) content() hostBlobs { return hostBlobs{f.gate.Store()} }

func (f *fleet) compute(task actors.Task) {
	input, err := f.content().Get(f.t.Context(), [32]byte(task.Spec.Input.Sha256))
	time.Sleep(segmentTime)
	if f.job(task.Job).Phase != job.Open { // The gateway stores no result of a recalled task.
		return
	}
	if err != nil {
		f.t.Errorf("the input of an open job: %v", err)
	}
	body, end, fuel := story.AdvanceSegment(input, f.length*story.SegmentLength)
	if end.Kind == framing.Result {
		body = fmt.Appendf(nil, "result of %s", body)
	}
	f.mu.Lock()
	if f.lies != nil && f.lies(task) {
		body = []byte("lie")
	}
	f.mu.Unlock()
	result := &eventv1.ReturnResult{
		Token: task.Token, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: fuel, Output: f.putState(end.After(body)),
	}
	f.noteState(input)
	f.host.Tell(actors.SlotAddress(task.Job, task.Slot), &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: result}}, nil)
}

func (f *fleet) noteState(state []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.states[string(state)] = true
}

func (f *fleet) putState(state []byte) *eventv1.BlobRef {
	defer f.noteState(state)
	return f.put(string(state))
}

// count returns the numbers of states in the store and of recorded segments.
func (f *fleet) count() (stored, recorded int) {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	for state := range f.states {
		if !f.has(state) {
			delete(f.states, state)
		}
	}
	return len(f.states), f.recorded
}

func (f *fleet) wantStates(want int) {
	f.t.Helper()
	if got, _ := f.count(); got != want {
		f.t.Errorf("%d states are stored, want %d", got, want)
	}
}

func (f *fleet) job(id string) *job.State {
	state, _, _ := f.host.Inspect(f.t.Context(), actors.JobAddress(id))
	s, _ := state.(job.State)
	return &s
}

func chainSpec(limit uint64) *eventv1.JobSpec {
	return &eventv1.JobSpec{
		Module: refOf("module").Sha256, FuelLimit: limit * story.SegmentLength, SegmentFuel: story.SegmentLength, Tenant: "ann",
	}
}

func unsigned(p *eventv1.JobPolicy) *eventv1.JobPolicy {
	p.RequireAttestation = false
	return p
}

func (f *fleet) submitJob(id string, c *eventv1.SubmitJob) {
	f.must(f.do(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: c}}))
}

func (f *fleet) submitChain(input string, limit uint64) string {
	spec := chainSpec(limit)
	spec.Input = f.put(input)
	f.submitJob(idOf(input), &eventv1.SubmitJob{Spec: spec, Policy: unsigned(policy.Default().Standard)})
	return idOf(input)
}

func (f *fleet) submitChains(chunks uint32, limit uint64) string {
	var inputs []*eventv1.BlobRef
	for n := range chunks {
		inputs = append(inputs, f.put(fmt.Sprint(n)))
	}
	list, err := manifest.Encode(inputs, nil)
	f.must(err)
	submit := &eventv1.SubmitPipeline{Spec: &eventv1.PipelineSpec{
		Tenant: "ann", Manifest: f.put(string(list)), Chunks: chunks, PrefixedJobs: true,
		Stages: []*eventv1.StageSpec{{Template: chainSpec(limit), Policy: unsigned(policy.Default().Standard)}},
	}}
	f.must(f.do(actors.PipelineAddress(idOf("p")), &eventv1.Command{Kind: &eventv1.Command_SubmitPipeline{SubmitPipeline: submit}}))
	return idOf("p")
}

// submitCheck submits a check of the work's segment, with a state that no other job has. No worker is trusted with it.
func (f *fleet) submitCheck(work string) string {
	f.submitJob(idOf("check"), &eventv1.SubmitJob{Policy: policy.Default().Stress, Spec: &eventv1.JobSpec{
		Module: refOf("module").Sha256, Input: f.putState([]byte("the referee's state")), FuelLimit: 1,
		Kind: eventv1.JobKind_JOB_KIND_CHECK, Labels: segment.OriginLabels(&eventv1.JobSpec{Segment: &eventv1.SegmentOf{Job: work}}),
	}})
	return idOf("check")
}

func (f *fleet) wantCleanAudit(content audit.Blobs) {
	f.t.Helper()
	report, err := audit.Replay(f.t.Context(), f.log, audit.Options{Blobs: content})
	if err != nil || !report.Clean() || report.Evidence.Segments == 0 {
		f.t.Errorf("the audit has compared %d segments, and found %v: %v", report.Evidence.Segments, report.Found, err)
	}
}

func TestStoredStatesDoNotGrowWithSegments(t *testing.T) {
	soaktest.SkipShort(t)
	const chunks, few = 20, 1000
	runFleet(t, uint64(*manySegments/chunks+2), func(t *testing.T, f *fleet) {
		f.submitChains(chunks, f.length)
		// The number rises and falls with each cleanup, so its peaks are compared.
		peakUntil := func(segments int) (peak int) {
			for range segments {
				time.Sleep(time.Second)
				stored, recorded := f.count()
				peak = max(peak, stored)
				if recorded >= segments {
					t.Logf("%d segments: %d states are stored, and at most %d were", recorded, stored, peak)
					return peak
				}
			}
			t.Fatal("the chunks make no progress")
			return 0
		}
		if first, last := peakUntil(few), peakUntil(*manySegments); last > first*3/2 {
			t.Errorf("the stored states have grown from %d to %d", first, last)
		}
		time.Sleep(settleTime)
		f.wantStates(0)
		if !f.has("result of 0") || !f.has("0") {
			t.Error("a result or an input is gone")
		}
		f.wantCleanAudit(f.content())
	})
}

func TestFailedRunKeepsItsLastStateUntilItHasSucceeded(t *testing.T) {
	runFleet(t, 10, func(t *testing.T, f *fleet) {
		id := f.submitChains(1, 5)
		time.Sleep(settleTime)
		f.wantStates(1)
		before, err := f.Holdings().StoredBytes(t.Context(), "ann")
		f.must(err)
		resume := &eventv1.ResumePipeline{By: "ann", Template: chainSpec(10)}
		f.must(f.do(actors.PipelineAddress(id), &eventv1.Command{Kind: &eventv1.Command_ResumePipeline{ResumePipeline: resume}}))
		time.Sleep(settleTime)
		f.wantStates(0)
		after, err := f.Holdings().StoredBytes(t.Context(), "ann")
		if want := before - uint64(len("0")+framing.TrailerSize-len("result of 0")); after != want || err != nil {
			t.Errorf("the tenant stores %d bytes, want %d: %v", after, want, err)
		}
		f.wantCleanAudit(f.content())
	})
}

func TestDisputedSegmentOutlastsItsChainForTheLedger(t *testing.T) {
	runFleet(t, 6, func(t *testing.T, f *fleet) {
		f.lies = func(task actors.Task) bool { return task.Spec.Segment.Index == 2 && task.Slot == 0 }
		id := f.submitChain("input", 6)
		time.Sleep(settleTime)
		f.wantStates(2)
		_, err := f.content().Get(t.Context(), [32]byte(f.job(id).Chain().At(1).Output.Sha256))
		f.must(err)
		time.Sleep(time.Hour)
		f.wantStates(0)
		f.wantCleanAudit(f.content())
	})
}

func TestReleasedSegmentCanBeCorrected(t *testing.T) {
	runFleet(t, 100, func(t *testing.T, f *fleet) {
		id := f.submitChain("input", 100)
		time.Sleep(settleTime)
		wrong := f.job(id).Chain().At(3)
		if f.erasures()[[32]byte(wrong.Output.Sha256)] == nil {
			t.Fatal("the state is not erased")
		}
		review := &eventv1.ReviewJob{Sample: id, Ruling: &eventv1.RecordReferee{
			Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: wrong.Status, Output: f.putState([]byte("correction")),
		}}
		f.must(f.do(actors.JobAddress(wrong.Job), &eventv1.Command{Kind: &eventv1.Command_ReviewJob{ReviewJob: review}}))
		time.Sleep(2 * settleTime)
		if len(f.job(wrong.Job).Verdict.Contradicted) != 2 || !f.has("result of input") {
			t.Errorf("the segment has the verdict %v, and its job is %s", f.job(wrong.Job).Verdict, f.job(id).Phase)
		}
		f.wantStates(0)
		f.wantCleanAudit(f.content())
	})
}

// The referee stores a state and then confirms it. The job may release that state in between.
func TestConfirmedStateIsAlwaysStored(t *testing.T) {
	runFleet(t, 1000, func(t *testing.T, f *fleet) {
		id := f.submitChain("input", 1000)
		confirm := func(n uint32) (state *eventv1.BlobRef, err error) {
			c := &eventv1.ConfirmSegments{Length: n, State: f.job(id).Chain().At(n - 1).Output}
			return c.State, f.do(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_ConfirmSegments{ConfirmSegments: c}})
		}
		time.Sleep(3*segmentTime + segmentTime/2)
		if c := f.job(id).Chain(); c.Len() != 3 || !segment.SameWorkers(c.At(1).Workers, c.At(2).Workers) {
			t.Fatal("the job still needs its second state")
		}
		released, err := confirm(2)
		f.must(err)
		time.Sleep(settleTime)
		if _, err := confirm(4); !errors.Is(err, actors.ErrErasing) {
			t.Errorf("the confirmation of an erased state returned %v", err)
		}
		time.Sleep(settleTime)
		_, err = f.content().Get(t.Context(), [32]byte(released.Sha256))
		if n := f.job(id).Chain().Confirmed; n != 2 || err != nil {
			t.Errorf("%d segments are confirmed, want 2; reading their state: %v", n, err)
		}
	})
}

func TestCopiesOfSegmentsExpire(t *testing.T) {
	runFleet(t, 3, func(t *testing.T, f *fleet) {
		id := f.submitChain("input", 3)
		check := f.submitCheck(id)
		time.Sleep(cleanupDelay / 2)
		r, err := ringer.NewKey(nil).Of(f.job(f.job(id).Chain().At(1).Job), policy.Default())
		f.must(err)
		f.submitJob(r.ID, r.Submit)
		time.Sleep(settleTime)
		f.wantStates(1)
		if s := f.job(r.ID); s.Phase != job.Verified || s.Deleted == nil {
			t.Errorf("the ringer is %s, and has the deletion %v", s.Phase, s.Deleted)
		}
		f.must(f.do(actors.JobAddress(check), &eventv1.Command{Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{By: "test"}}}))
		time.Sleep(settleTime)
		f.wantStates(0)
	})
}

func TestDeletionCoversSegmentsAndTheirCopies(t *testing.T) {
	for _, scope := range []eventv1.DeletionScope{
		eventv1.DeletionScope_DELETION_SCOPE_JOB, eventv1.DeletionScope_DELETION_SCOPE_PIPELINE, eventv1.DeletionScope_DELETION_SCOPE_TENANT,
	} {
		runFleet(t, 1000, func(t *testing.T, f *fleet) {
			f.ended("keeps the module", "bob", "other")
			r := &eventv1.DeletionRequested{Scope: scope, Tenant: "ann", Cancel: true}
			if scope == eventv1.DeletionScope_DELETION_SCOPE_PIPELINE {
				r.Work = f.submitChains(1, 1000)
			} else {
				r.Work = f.submitChain("input", 1000)
			}
			f.submitCheck(r.Work)
			time.Sleep(cleanupDelay*3/2 + segmentTime/2)
			preview, err := f.Holdings().Plan(t.Context(), r)
			f.must(err)
			id, err := f.Request(t.Context(), r)
			f.must(err)
			time.Sleep(2 * segmentTime)
			f.wantStates(0)
			if got := f.outcome(id); !proto.Equal(got, preview.Totals) || got.Jobs != 1 {
				t.Errorf("%s: the totals are %v, and were announced as %v", scope, got, preview.Totals)
			}

			var late *eventv1.JobSpec // a segment that was on its way
			for _, w := range preview.Jobs {
				if f.job(w.ID).Deleted == nil {
					t.Errorf("%s: job %s is not deleted", scope, w.ID)
				}
				if c := f.job(w.ID).Chain(); c.Spec != nil {
					late = c.NextSpec(f.putState(c.Input(nil)))
				}
			}
			f.submitJob(idOf("late"), &eventv1.SubmitJob{Spec: late, Policy: unsigned(policy.Default().Standard)})
			time.Sleep(settleTime)
			f.wantStates(0)
			f.wantCleanAudit(f.content())
		})
	}
}

func TestOtherDeletionsIgnoreStatesAndCleanups(t *testing.T) {
	runFleet(t, 1000, func(t *testing.T, f *fleet) {
		f.submitChain("input", 1000)
		f.ended("job", "bob", "other")
		time.Sleep(cleanupDelay * 5 / 2)
		id := f.deleteTenant("bob")
		time.Sleep(settleTime)
		if got := f.outcome(id); got.ErasedBlobs != 1 {
			t.Errorf("the totals are %v", got)
		}
		s, err := f.Get(t.Context(), id)
		f.must(err)
		own := s.Request.Number
		for from, want := range map[uint64]uint64{own + 2: own, own: own, own - 1: 0, 0: 0} {
			if got, err := f.SkipCleanups(t.Context(), from); got != want || err != nil {
				t.Errorf("the list continues from %d with %d, want %d: %v", from, got, want, err)
			}
		}
	})
}

// slowContent takes so long to read a chunk's input that a cleanup erases its states.
type slowContent struct{ audit.Blobs }

func (s slowContent) Get(ctx context.Context, sum [32]byte) ([]byte, error) {
	if sum == sha256.Sum256([]byte("input")) {
		time.Sleep(cleanupDelay)
	}
	return s.Blobs.Get(ctx, sum)
}

func TestAuditAcceptsStatesThatAreErasedMeanwhile(t *testing.T) {
	runFleet(t, 1000, func(_ *testing.T, f *fleet) {
		f.submitChain("input", 1000)
		time.Sleep(cleanupDelay / 2)
		f.wantCleanAudit(slowContent{f.content()})
	})
}

// A forgedLog shows the recorded segments of one length after a change.
type forgedLog struct {
	events.Log
	length uint32
	change func(*eventv1.Segment)
}

func (l forgedLog) ReadAll(ctx context.Context, after events.Position, filter events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range l.Log.ReadAll(ctx, after, filter) {
			fact, _ := events.Decode(r)
			if f, ok := fact.(*eventv1.SegmentsRecorded); ok && f.Length == l.length {
				l.change(f.Segments[0])
				r.Data, err = proto.Marshal(f)
			}
			if !yield(r, err) {
				return
			}
		}
	}
}

func TestAuditFindsForgedSegmentsWithoutTheirStates(t *testing.T) {
	runFleet(t, 4, func(t *testing.T, f *fleet) {
		id := f.submitChain("input", 4)
		other := f.submitChain("other", 4)
		time.Sleep(settleTime)
		f.wantStates(0)
		from := func(index uint32) func(*eventv1.Segment) {
			return func(s *eventv1.Segment) { s.Job = f.job(other).Chain().At(index).Job }
		}
		for i, c := range []struct {
			length uint32
			change func(*eventv1.Segment)
			want   string
		}{
			{2, func(s *eventv1.Segment) { s.Output = refOf("forged") }, "differs"},
			{2, func(s *eventv1.Segment) { s.Workers = s.Workers[:1] }, "differs"},
			{2, func(s *eventv1.Segment) { s.Checked = true }, "differs"},
			{2, func(s *eventv1.Segment) { s.Job = idOf("none") }, "no outcome"},
			{4, func(s *eventv1.Segment) { s.Result = refOf("input") }, "differs"},
			{4, func(s *eventv1.Segment) { s.Used-- }, "differs"},
			{1, from(0), "does not continue"},
			{2, from(1), "does not continue"},
			{2, from(2), "another computation"},
		} {
			report, err := audit.Replay(t.Context(), forgedLog{f.log, c.length, c.change}, audit.Options{Blobs: f.content()})
			found := func(d audit.Divergence) bool { return d.Kind == audit.Segment && strings.Contains(d.Detail, c.want) }
			if !slices.ContainsFunc(report.Found, found) {
				t.Errorf("forgery %d: the audit has found %v: %v", i, report.Found, err)
			}
		}
		story, err := audit.Explain(t.Context(), f.log, id)
		f.must(err)
		text := strings.Join(audit.Tell(story), "\n")
		if !strings.Contains(text, "Segment 3 is job "+f.job(id).Chain().Last().Job) || strings.Contains(text, "WRONG") {
			t.Error(text)
		}
	})
}
