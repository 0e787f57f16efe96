package deleter

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/audit"
	"github.com/shardy-network/orchestrator/projections/audit/audittest"
	"github.com/shardy-network/orchestrator/projections/holdings"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var dropSeeds = flag.Int("drop-seeds", 6, "the number of random histories in which deletions meet drops")

// A backedUpLog drops history from a world's log, and keeps all its records.
type backedUpLog struct {
	*world
	whole audittest.Forged
	// reference has read the whole history, so no drop can change its answers.
	reference *holdings.Index
}

func (w *world) backUp() *backedUpLog {
	return &backedUpLog{world: w, reference: holdings.New(w.log, w.store)}
}

func (b *backedUpLog) catchUp() {
	var after events.Position
	if n := len(b.whole.All); n > 0 {
		after = b.whole.All[n-1].Pos
	}
	for r, err := range b.log.ReadAll(b.t.Context(), after, events.Filter{}) {
		b.must(err)
		b.whole.All = append(b.whole.All, r)
	}
	_, err := b.reference.AllStoredBytes(b.t.Context())
	b.must(err)
}

// drop drops all that it may, except for the jobs that are unpaid.
func (b *backedUpLog) drop(index *holdings.Index, unpaid func(job string) bool) {
	policy := horizon.Policy{
		Limit:        horizon.Limit{Before: time.Now().Add(time.Hour), Position: math.MaxUint64, Leaves: math.MaxUint64},
		AwaitErasure: index.AwaitErasure,
		Postponed:    index.Postponed,
		Unpaid: func(_ context.Context, jobs []string) (waits []bool, _ error) {
			for _, id := range jobs {
				waits = append(waits, unpaid(id))
			}
			return waits, nil
		},
	}
	h := horizon.New(b.log, slog.New(slog.DiscardHandler))
	for idle := 0; idle < 2; idle++ { // A pipeline is dropped by the step after the one that has found it.
		b.catchUp()
		moved, err := h.Step(b.t.Context(), policy)
		b.must(err)
		if moved != nil {
			idle = -1
		}
	}
}

func allPaid(string) bool { return false }

// wantCleanAudits audits the remaining events and the whole history, and returns the report of the former.
func (b *backedUpLog) wantCleanAudits(content audit.Blobs) audit.Report {
	b.t.Helper()
	b.catchUp()
	whole, wholeErr := audit.Replay(b.t.Context(), b.whole, audit.Options{Blobs: content, MaxOpen: 4})
	remaining, err := audit.Replay(b.t.Context(), b.log, audit.Options{Blobs: content})
	if err := errors.Join(err, wholeErr); err != nil || !remaining.Clean() || !whole.Clean() {
		b.t.Fatalf("the log has %v, and its backup %v: %v", remaining.Found, whole.Found, err)
	}
	return remaining
}

// answers describes what an index would do from now on.
func (w *world) answers(x *holdings.Index, sums [][32]byte) string {
	ctx := w.t.Context()
	stored, storedErr := x.AllStoredBytes(ctx)
	oldest, oldestErr := x.Oldest(ctx)
	awaiting, awaitingErr := x.AwaitErasure(ctx, sums)
	unneeded, unneededErr := x.Unneeded(ctx, time.Now().UnixMicro(), 1000)
	w.must(errors.Join(storedErr, oldestErr, awaitingErr, unneededErr))
	var text strings.Builder
	fmt.Fprintln(&text, stored, oldest, awaiting, unneeded)
	for _, tenant := range []string{"ann", "bob"} {
		held, heldErr := x.Holds(ctx, tenant, sums)
		// With a number, the plan also has what earlier deletions have left.
		r := &eventv1.DeletionRequested{Number: math.MaxUint32, Scope: eventv1.DeletionScope_DELETION_SCOPE_TENANT, Tenant: tenant, Cancel: true}
		plan, err := x.Plan(ctx, r)
		w.must(errors.Join(err, heldErr))
		slices.SortFunc(plan.Erase, func(a, b [32]byte) int { return bytes.Compare(a[:], b[:]) })
		fmt.Fprintf(&text, "%v %v %v %v %x %v\n", held, plan.Pipelines, plan.Jobs, plan.Claims, plan.Erase, plan.Totals)
	}
	return text.String()
}

func (m *member) admitModule(source, module string) {
	original := m.put(source)
	m.must(m.do(actors.Address{Room: actors.ModuleType, ID: hex.EncodeToString(original.Sha256)}, &eventv1.Command{
		Kind: &eventv1.Command_AdmitModule{AdmitModule: &eventv1.AdmitModule{
			Original: original.Sha256, Source: original, Name: m.put(module).Sha256, Size: uint64(len(module)), Rewriter: 1, Class: 1, Again: true,
		}},
	}))
}

func (m *member) cancelPipeline(name string) {
	m.must(m.do(actors.PipelineAddress(idOf(name)), &eventv1.Command{
		Kind: &eventv1.Command_CancelPipeline{CancelPipeline: &eventv1.CancelPipeline{By: "test"}},
	}))
}

// addRandomWork adds work that often shares content, and returns the request for its deletion.
func (m *member) addRandomWork(random *rand.Rand, name string, contents []string) *eventv1.DeletionRequested {
	tenant := []string{"ann", "bob"}[random.IntN(2)]
	data := contents[random.IntN(len(contents))]
	r := &eventv1.DeletionRequested{Tenant: tenant, Work: idOf(name), By: "ann"}
	m.admitModule("source", "module")
	m.must(errors.Join(m.claim(tenant, "module"), m.claim(tenant, "source")))
	if random.IntN(2) == 0 {
		m.put(data)
		m.must(m.claim(tenant, data))
	}
	switch random.IntN(4) {
	case 0:
		r.Scope = eventv1.DeletionScope_DELETION_SCOPE_TENANT
		r.Work = ""
	case 1:
		r.Scope = eventv1.DeletionScope_DELETION_SCOPE_PIPELINE
		m.put(data)
		m.must(m.submitPipeline(name, tenant, data))
		synctest.Wait()
		m.cancelPipeline(name)
	default:
		r.Scope = eventv1.DeletionScope_DELETION_SCOPE_JOB
		m.ended(name, tenant, data)
	}
	synctest.Wait()
	return r
}

// TestDropsChangeNoDeletion drops history and restarts the process in the middle of deletions. Each deletion must still
// do what an index of the whole history has planned.
func TestDropsChangeNoDeletion(t *testing.T) {
	for seed := range uint64(*dropSeeds) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { deleteBetweenDrops(t, rand.New(rand.NewPCG(seed, 1))) })
		})
	}
}

func deleteBetweenDrops(t *testing.T, random *rand.Rand) {
	w := newWorld(t)
	w.turns = make(chan struct{})
	m, b := w.start("a", true), w.backUp()
	contents := []string{"1", "22", "333", "4444"}
	var sums [][32]byte
	for _, data := range append(contents, "module", "source") {
		sums = append(sums, sha256.Sum256([]byte(data)))
	}
	unpaid := func(job string) bool { return job[len(job)-1]%3 == 0 }
	var requests []*eventv1.DeletionRequested
	for number := range uint64(10) {
		for i := range 1 + random.IntN(2) {
			requests = append(requests, m.addRandomWork(random, fmt.Sprint(number, i), contents))
		}
		i := random.IntN(len(requests))
		r := requests[i]
		requests = slices.Delete(requests, i, i+1)
		plan, err := b.reference.Plan(t.Context(), r)
		w.must(err)
		before, err := b.reference.StoredBytes(t.Context(), r.Tenant)
		w.must(err)
		if id, err := m.Request(t.Context(), r); err != nil || id != deletion.Address(number+1).ID {
			t.Fatalf("deletion %d has another number: %v", number+1, err)
		}
		for range random.IntN(6) {
			w.step()
		}
		b.drop(m.Holdings(), unpaid)
		m.stop()
		m = w.start("a", true)
		for w.step() {
		}
		after, err := b.reference.StoredBytes(t.Context(), r.Tenant)
		if err != nil || after != before-plan.Totals.ReleasedBytes {
			t.Fatalf("%v has left %d of %d bytes, but was to release %d: %v", r, after, before, plan.Totals.ReleasedBytes, err)
		}
		if random.IntN(3) > 0 {
			b.drop(m.Holdings(), unpaid)
		}
		if got, want := w.answers(holdings.New(w.log, w.store), sums), w.answers(b.reference, sums); got != want {
			t.Fatalf("after deletion %d, the rebuilt index answers\n%s, want\n%s", number+1, got, want)
		}
		b.wantErasures(plan.Erase)
		b.wantCleanAudits(hostBlobs{m.gate.Store()})
	}
	for _, tenant := range []string{"ann", "bob"} {
		m.deleteTenant(tenant)
		for w.step() {
		}
	}
	b.drop(holdings.New(w.log, w.store), allPaid)
	for r, err := range projections.OwnRecords(w.log.ReadAll(t.Context(), 0, events.Filter{})) {
		if entityType, _, _ := strings.Cut(r.Stream, "-"); err != nil ||
			!slices.Contains([]string{actors.ModuleType, actors.DeploymentType, actors.ShardType, actors.AllowanceType}, entityType) {
			t.Fatalf("%s outlives all work: %v", r.Stream, err)
		}
	}
	if m.stop(); w.start("a", false).Generation() == 0 {
		t.Error("the process does not know that modules may have been erased")
	}
}

// wantErasures checks that some blobs are erased, and that a sweep would keep exactly the others.
func (b *backedUpLog) wantErasures(latest [][32]byte) {
	b.catchUp()
	ctx := b.t.Context()
	want, err := projections.ReadErasures(ctx, b.whole, b.store)
	b.must(err)
	for _, sum := range latest {
		if stored, err := b.store.Has(ctx, sum); stored || want[sum] == nil {
			b.t.Fatalf("%x is not erased: %v", sum, err)
		}
	}
	for sum := range b.erasures() {
		if want[sum] == nil {
			b.t.Fatalf("%x counts as erased", sum)
		}
	}
	referenced, err := projections.References(ctx, b.log, b.store)
	b.must(err)
	needed, err := projections.References(ctx, b.whole, b.store)
	b.must(err)
	for sum := range referenced {
		if !needed.Has(sum) {
			b.t.Fatalf("%x counts as lost", sum)
		}
	}
	for sum := range needed { // Not all of them are blobs.
		if stored, err := b.store.Has(ctx, sum); stored && !referenced.Has(sum) || err != nil {
			b.t.Fatalf("a sweep would remove %x: %v", sum, err)
		}
	}
}

// Only the events of a deleted job lead a rebuilt index to the upload that the job has used.
func TestJobStaysUntilItsUploadIsReleased(t *testing.T) {
	for name, failsFor := range map[string]time.Duration{"running": skipAfter / 2, "postponed": skipAfter + pollEvery} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.refuse = func(to actors.Address) error {
					if to.Room == actors.ContentType {
						return errors.New("the upload's stream is damaged")
					}
					return nil
				}
				m := w.start("a", true)
				m.ended("holds the module", "bob", "other")
				m.ended("job", "ann", "input")
				w.must(m.claim("ann", "input"))
				_, err := m.Request(t.Context(), &eventv1.DeletionRequested{
					Scope: eventv1.DeletionScope_DELETION_SCOPE_JOB, Tenant: "ann", Work: idOf("job"), By: "ann",
				})
				w.must(err)
				time.Sleep(failsFor)
				if postponed, err := m.Holdings().Postponed(t.Context()); len(postponed) > 0 != (name == "postponed") || err != nil {
					t.Fatalf("the postponed deletions are %v: %v", postponed, err)
				}
				w.backUp().drop(m.Holdings(), allPaid)
				m.stop()
				w.refuse = nil
				w.start("a", true)
				time.Sleep(maxRetryPause)
				if w.has("input") {
					t.Error("the upload is not erased")
				}
			})
		})
	}
}

func TestGateContinuesAfterItsDeletionWasDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.turns = make(chan struct{})
		m := w.start("a", true)
		m.ended("job", "ann", "input")
		m.deleteTenant("ann")
		var forgotten [][32]byte
		behind, err := OpenGate(t.Context(), w.log, w.store, func(sums [][32]byte) { forgotten = append(forgotten, sums...) })
		w.must(err)
		for len(behind.announced) == 0 && w.step() {
			w.must(behind.Join(t.Context()))
			w.must(behind.catchUp(t.Context()))
		}
		m.deleteTenant("bob")
		for w.step() {
		}
		w.backUp().drop(m.Holdings(), allPaid)

		lagging := New(Config{Host: m.host, Gate: behind})
		if last, err := lagging.Last(t.Context()); last != 2 || err != nil {
			t.Errorf("the last deletion is %d: %v", last, err)
		}
		w.must(behind.catchUp(t.Context()))
		input := sha256.Sum256([]byte("input"))
		if number, _, _ := behind.snapshot(); number != 3 || len(behind.announced) > 0 || !slices.Contains(forgotten, input) {
			t.Errorf("the gate waits for deletion %d, and for %d blobs", number, len(behind.announced))
		}
		use := []events.Fact{&eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Input: refOf("input")}}}
		if _, err := behind.Check(t.Context(), "job-"+idOf("late"), use); !errors.Is(err, actors.ErrErasing) {
			t.Errorf("a use of erased content gets %v", err)
		}
	})
}

func TestPausedRequestDoesNotTakeDroppedNumber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		m := w.start("a", true)
		paused := w.start("a", false)
		w.refuse = func(actors.Address) error {
			w.refuse = nil
			m.deleteTenant("bob")
			time.Sleep(pollEvery)
			w.backUp().drop(m.Holdings(), allPaid)
			m.ended("job", "ann", "input")
			return nil
		}
		id := paused.deleteTenant("ann")
		time.Sleep(2 * pollEvery)
		if id != deletion.Address(2).ID || m.outcome(id).Jobs != 1 {
			t.Errorf("the request has got the ID %s", id)
		}
	})
}

// lostBlob is a store that has lost one blob.
type lostBlob struct {
	audit.Blobs
	data string
}

func (b lostBlob) Get(ctx context.Context, sum [32]byte) ([]byte, error) {
	if sum == sha256.Sum256([]byte(b.data)) {
		return nil, events.ErrNotFound
	}
	return b.Blobs.Get(ctx, sum)
}

func TestDroppedCleanupsExcuseOnlyUnneededStates(t *testing.T) {
	runFleet(t, 6, func(t *testing.T, f *fleet) {
		b := f.backUp()
		f.submitChain("succeeds", 6)
		f.submitChain("fails", 3)
		f.submitChains(2, 6)
		time.Sleep(settleTime)
		f.wantStates(1)
		b.drop(f.Holdings(), allPaid)
		if r := b.wantCleanAudits(f.content()); r.Horizon == nil || r.Evidence.Deleted == 0 {
			t.Errorf("no cleanup was dropped: %+v", r)
		}
		b.wantErasures(nil)
		if got, want := f.answers(holdings.New(f.log, f.store), nil), f.answers(b.reference, nil); got != want {
			t.Errorf("the rebuilt index answers\n%s, want\n%s", got, want)
		}
		for _, data := range append(slices.Collect(maps.Keys(f.states)), "succeeds", "result of succeeds", "0", "result of 1") {
			r, err := audit.Replay(t.Context(), f.log, audit.Options{Blobs: lostBlob{Blobs: f.content(), data: data}})
			if err != nil || r.Divergences != 1 || r.Found[0].Kind != audit.Blob {
				t.Errorf("without %q, the audit finds %v: %v", data, r.Found, err)
			}
		}
	})
}

func TestAuditOfPartlyDroppedPipeline(t *testing.T) {
	runFleet(t, 3, func(t *testing.T, f *fleet) {
		b := f.backUp()
		id := f.submitChains(4, 3)
		time.Sleep(settleTime)
		b.drop(f.Holdings(), allPaid)
		chunk := ""
		for _, r := range b.whole.All {
			if r.Type == "SegmentsRecorded" {
				chunk = strings.TrimPrefix(r.Stream, "job-")
			}
		}
		without := hiddenStream{Log: f.log, name: "job-" + chunk}
		r, err := audit.Replay(t.Context(), without, audit.Options{})
		if err != nil || !slices.ContainsFunc(r.Found, func(d audit.Divergence) bool { return d.Stream == "pipeline-"+id }) {
			t.Errorf("without a job of a retained pipeline, the audit finds %v: %v", r.Found, err)
		}

		f.deleteTenant("ann")
		time.Sleep(settleTime)
		b.drop(f.Holdings(), func(job string) bool { return job == chunk })
		if r := b.wantCleanAudits(f.content()); r.Evidence.DroppedJobs != 3 {
			t.Errorf("%d references to dropped jobs were counted", r.Evidence.DroppedJobs)
		}
		b.wantErasures(nil)

		// A repeated request derives the same IDs.
		b.drop(f.Holdings(), allPaid)
		f.put("module")
		f.length = 2
		f.submitChains(4, 2)
		time.Sleep(settleTime)
		if r := b.wantCleanAudits(f.content()); r.Evidence.Segments != 4*2 {
			t.Errorf("the repeated pipeline has %d segments", r.Evidence.Segments)
		}
	})
}

// hiddenStream is a log in which reads of one stream find nothing.
type hiddenStream struct {
	events.Log
	name string
}

func (l hiddenStream) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if stream == l.name {
		stream += "0"
	}
	return l.Log.Read(ctx, stream, span)
}

// A repeated request derives the same segment IDs, so the job in segments must be the last of them to go.
func TestJobInSegmentsOutlastsItsSegments(t *testing.T) {
	runFleet(t, 3, func(t *testing.T, f *fleet) {
		b := f.backUp()
		id := f.submitChain("input", 3)
		time.Sleep(settleTime)
		second := segment.Chain{Job: id, Serial: 1}.NextJob()
		b.drop(f.Holdings(), allPaid)
		r, err := audit.Replay(t.Context(), hiddenStream{Log: f.log, name: "job-" + second}, audit.Options{})
		if err != nil || !slices.ContainsFunc(r.Found, func(d audit.Divergence) bool { return d.Kind == audit.Segment }) {
			t.Errorf("without a segment of a retained job, the audit finds %v: %v", r.Found, err)
		}

		f.deleteTenant("ann")
		time.Sleep(settleTime)
		b.drop(f.Holdings(), func(job string) bool { return job == second })
		if f.job(id).Deleted == nil {
			t.Fatal("the job was dropped before its unpaid segment")
		}
		if r := b.wantCleanAudits(f.content()); r.Evidence.DroppedJobs != 2 || r.Evidence.Segments != 1 {
			t.Errorf("the audit has found %d segments, and %d dropped ones", r.Evidence.Segments, r.Evidence.DroppedJobs)
		}
		b.wantErasures(nil)
		if got, want := f.answers(holdings.New(f.log, f.store), nil), f.answers(b.reference, nil); got != want {
			t.Errorf("the rebuilt index answers\n%s, want\n%s", got, want)
		}

		b.drop(f.Holdings(), allPaid)
		f.put("module")
		f.submitChain("input", 3)
		time.Sleep(settleTime)
		if r := b.wantCleanAudits(f.content()); f.job(id).Verdict == nil || r.Evidence.Segments != 3 {
			t.Errorf("the repeated job has %d segments, and the verdict %v", r.Evidence.Segments, f.job(id).Verdict)
		}
	})
}

// A command can wait in the network while its work is deleted by a repetition, dropped, and submitted again. A new log
// stands for the one after the drop.
func TestDelayedDeletionSparesNewWorkWithTheSameID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job, pipeline := actors.JobAddress(idOf("job")), actors.PipelineAddress(idOf("pipeline"))
		runWork := func() *member {
			time.Sleep(time.Second)
			m := newWorld(t).start("a", true)
			m.ended("job", "ann", "input")
			m.put("chunk")
			m.must(m.submitPipeline("pipeline", "ann", "chunk"))
			m.must(m.do(pipeline, &eventv1.Command{Kind: &eventv1.Command_CancelPipeline{CancelPipeline: &eventv1.CancelPipeline{By: "test"}}}))
			return m
		}
		before := runWork()
		id := before.deleteTenant("ann")
		time.Sleep(time.Minute)
		before.outcome(id)

		after := runWork()
		for _, to := range []actors.Address{job, pipeline} {
			delayed, _ := before.deletes.Load(to)
			if err := after.do(to, delayed.(*eventv1.Command)); !errors.Is(err, actors.ErrOtherWork) {
				t.Errorf("the delayed command for %s gives %v", to.Stream(), err)
			}
		}
	})
}
