package deleter

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

type hookedEraser struct {
	*memlog.Log
	before func(context.Context, [][32]byte) error
}

func (l hookedEraser) EraseStaged(ctx context.Context, sums [][32]byte) error {
	if err := l.before(ctx, sums); err != nil {
		return err
	}
	return l.Log.EraseStaged(ctx, sums)
}

// beforeErasure lets f delay or fail the erasures of the members that start later.
func (w *world) beforeErasure(f func(context.Context, [][32]byte) error) {
	w.must(w.store.Close())
	var err error
	w.store, err = blobs.Open(w.t.Context(), "mem://", blobs.Options{Log: hookedEraser{Log: w.log, before: f}})
	w.must(err)
}

func (m *member) wantPostponed(id string, want bool) {
	m.t.Helper()
	s, err := m.Get(m.t.Context(), id)
	if err != nil || s.Phase != deletion.Finished || s.Outcome.Incomplete != want {
		m.t.Fatalf("the deletion is in phase %d with the outcome %v: %v", s.Phase, s.Outcome, err)
	}
}

func TestFailingDeletionLetsOthersPassAndIsRetried(t *testing.T) {
	for _, damaged := range []string{"store", actors.PipelineType, actors.JobType, actors.ContentType} {
		t.Run(damaged, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { failAndRepair(t, damaged) })
		})
	}
}

// failAndRepair deletes a pipeline while the store, or the streams of one entity type, are damaged.
func failAndRepair(t *testing.T, damaged string) {
	w := newWorld(t)
	var repaired atomic.Bool
	w.beforeErasure(func(_ context.Context, sums [][32]byte) error {
		if damaged == "store" && !repaired.Load() && slices.Contains(sums, sha256.Sum256([]byte(secret))) {
			return fs.ErrPermission
		}
		return nil
	})
	w.refuse = func(to actors.Address) error {
		if to.Room == damaged && to.ID != idOf("other") && !repaired.Load() {
			return events.ErrCorrupt
		}
		return nil
	}
	m := w.start("a", true)
	m.put(secret)
	m.put("used again")
	w.must(m.claim("ann", secret))
	w.must(m.submitPipeline("pipeline", "ann", secret, "used again"))
	m.ended("other", "bob", "other input")
	synctest.Wait()
	first, err := m.Request(t.Context(), &eventv1.DeletionRequested{
		Scope: eventv1.DeletionScope_DELETION_SCOPE_PIPELINE, Tenant: "ann", Work: idOf("pipeline"), Cancel: true,
	})
	w.must(err)
	second := m.deleteTenant("bob")
	time.Sleep(2 * skipAfter)
	m.wantPostponed(second, false)
	m.wantPostponed(first, true)
	if w.has("other input") || !m.Running() {
		t.Errorf("the later deletion has left its content, or the alert is off (on: %t)", m.Running())
	}
	m.put("module")
	m.ended("new", "ann", "used again")

	time.Sleep(time.Hour)
	m.wantPostponed(first, true)
	if last, err := m.Last(t.Context()); err != nil || last > 10 {
		t.Errorf("there are %d deletions after an hour: %v", last, err)
	}
	m.stop()
	repaired.Store(true)
	m = w.start("a", true)
	time.Sleep(2 * minRetryPause)
	m.wantPostponed(first, false)
	if w.has(secret) || !w.has("used again") || m.Running() {
		t.Errorf("deleted content: %t, new content: %t, running: %t", w.has(secret), w.has("used again"), m.Running())
	}
	if n := w.count("ContentDeleted"); n != 4 {
		t.Errorf("%d jobs and pipelines are deleted, want 4", n)
	}
}

func (w *world) count(eventType string) (n int64) {
	for _, err := range w.log.ReadAll(context.Background(), 0, events.Filter{Types: []string{eventType}}) {
		if err == nil {
			n++
		}
	}
	return n
}

func TestDeletionDoesNotOverfillTheDisk(t *testing.T) {
	const jobs = 3 * minCommands
	for _, freedPerJob := range []int64{bytesPerCommand, 0} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			var capacity atomic.Int64
			capacity.Store(minCommands * bytesPerCommand)
			w.space = func() int64 { return capacity.Load() - w.count("ContentDeleted")*bytesPerCommand }
			w.beforeErasure(func(_ context.Context, sums [][32]byte) error {
				if left := w.space(); left < 0 {
					t.Errorf("the events exceed the space by %d bytes", -left)
				}
				capacity.Add(int64(len(sums)) * freedPerJob)
				return nil
			})
			m := w.start("a", true)
			for i := range jobs {
				m.ended(fmt.Sprint(i), "ann", fmt.Sprint("input ", i))
			}
			id := m.deleteTenant("ann")
			time.Sleep(5 * minRetryPause)
			m.wantPostponed(id, freedPerJob == 0)
			m.put("module")
			m.ended("later", "ann", "later input")
			capacity.Add(1 << 30)
			time.Sleep(minRetryPause)
			m.wantPostponed(id, false)
			if got := m.outcome(id); got.Jobs != jobs || got.ErasedBlobs != jobs+1 || len(w.erasures()) != jobs {
				t.Errorf("%d blobs are erased, and the totals are %v", len(w.erasures()), got)
			}
		})
	}
}

// The inputs are large and the jobs many, so the few commands that a full disk allows must reach the uploads.
func TestFullDiskIsFreedThroughUploads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const jobs = 3 * minCommands
		w := newWorld(t)
		var space atomic.Int64
		w.space = space.Load
		w.beforeErasure(func(context.Context, [][32]byte) error {
			space.Store(1 << 30)
			return nil
		})
		m := w.start("a", true)
		for i := range jobs {
			m.ended(fmt.Sprint(i), "ann", fmt.Sprint("input ", i))
			w.must(m.claim("ann", fmt.Sprint("input ", i)))
		}
		id := m.deleteTenant("ann")
		time.Sleep(skipAfter)
		m.wantPostponed(id, false)
		if got := len(w.erasures()); got != jobs+1 { // with the module
			t.Errorf("%d blobs are erased, want %d", got, jobs+1)
		}
	})
}

// Some job fails at any time, but none for long.
func TestBriefFailuresDoNotPostponeADeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const jobs = 3 * minCommands
		w := newWorld(t)
		w.space = func() int64 { return minCommands * bytesPerCommand }
		var mu sync.Mutex
		firstTried := map[actors.Address]time.Time{}
		w.refuse = func(to actors.Address) error {
			mu.Lock()
			defer mu.Unlock()
			if _, tried := firstTried[to]; !tried {
				firstTried[to] = time.Now()
			}
			// The failures have two lengths, so that new jobs join a page while others still fail.
			duration := time.Duration(1+to.ID[0]%2) * skipAfter / 3
			if to.Room == actors.JobType && time.Since(firstTried[to]) < duration {
				return events.ErrCorrupt
			}
			return nil
		}
		m := w.start("a", true)
		for i := range jobs {
			m.ended(fmt.Sprint(i), "ann", fmt.Sprint("input ", i))
		}
		id := m.deleteTenant("ann")
		time.Sleep(time.Hour)
		if last, err := m.Last(t.Context()); last != 1 || err != nil || m.outcome(id).Jobs != jobs {
			t.Errorf("there are %d deletions, want 1: %v", last, err)
		}
	})
}

func (m *member) wantBacklog(want int) {
	m.t.Helper()
	postponed, err := m.Holdings().Postponed(m.t.Context())
	if err != nil || len(postponed) != want {
		m.t.Errorf("%d deletions are postponed, want %d: %v", len(postponed), want, err)
	}
}

// damageJob fails the deleter's commands to a job until repair is called.
func (w *world) damageJob(name string) (repair func()) {
	var repaired atomic.Bool
	w.refuse = func(to actors.Address) error {
		if to.ID == idOf(name) && !repaired.Load() {
			return events.ErrCorrupt
		}
		return nil
	}
	return func() { repaired.Store(true) }
}

func TestRetentionIsPostponedOnceAndContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.retention = time.Minute
		w.damageJob("damaged")
		m := w.start("a", true)
		m.ended("damaged", "ann", secret)
		time.Sleep(5 * time.Minute)
		m.ended("later", "ann", "input")
		m.put("upload")
		w.must(m.claim("ann", "upload"))
		time.Sleep(20 * time.Minute)
		m.wantBacklog(1)
		if w.has("input") || w.has("upload") {
			t.Error("content that has expired later remains")
		}
	})
}

// submitOrphan submits a part of work that does not exist, which the next deletion removes. Its input is its name.
func (m *member) submitOrphan(name string) {
	spec := &eventv1.JobSpec{
		Module: m.put("module").Sha256, Input: m.put(name), FuelLimit: 1, Kind: eventv1.JobKind_JOB_KIND_CHECK,
		Labels: segment.OriginLabels(&eventv1.JobSpec{Segment: &eventv1.SegmentOf{Job: idOf("deleted")}}),
	}
	m.must(m.do(actors.JobAddress(idOf(name)), &eventv1.Command{
		Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{Spec: spec, Policy: policy.Default().Stress}},
	}))
}

func TestDamagedPartPostponesOnlyOneDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.segments = true
		repair := w.damageJob("part")
		m := w.start("a", true)
		m.submitOrphan("part")
		time.Sleep(10 * time.Minute)
		m.ended("other", "bob", "input")
		id := m.deleteTenant("bob")
		time.Sleep(3 * skipAfter)
		m.wantPostponed(id, false)
		m.wantBacklog(1)
		repair()
		time.Sleep(20 * time.Minute)
		m.wantBacklog(0)
		if w.has("part") {
			t.Error("the part remains after the repair")
		}
	})
}

func TestAutomaticDeletionsLeaveTheLastSpaceToUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.segments = true
		w.retention = time.Minute
		var space atomic.Int64
		w.space = space.Load
		m := w.start("a", true)
		m.ended("expired", "ann", "input")
		const parts = 4 * maxPostponedCleanups
		for i := range parts {
			m.submitOrphan(fmt.Sprint(i))
			time.Sleep(2 * cleanupDelay)
		}
		m.wantBacklog(maxPostponedCleanups + 1)
		if n := w.count("ContentDeleted"); n != 0 {
			t.Errorf("%d jobs were deleted on a full disk", n)
		}
		space.Store(1 << 30)
		time.Sleep(maxRetryPause)
		m.wantBacklog(0)
		if n := w.count("ContentDeleted"); n != parts+1 {
			t.Errorf("%d jobs were deleted, want %d", n, parts+1)
		}
	})
}
