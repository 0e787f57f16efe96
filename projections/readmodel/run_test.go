package readmodel_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// waitTimeout is generous so that the tests pass on a loaded machine.
const waitTimeout = 2 * time.Minute

// A fixture is a log with a read model that follows it.
type fixture struct {
	t      *testing.T
	log    *memlog.Log
	path   string
	model  *readmodel.Model
	runner *projections.Runner
	n      uint64
}

func newFixture(t *testing.T) *fixture {
	h := &fixture{t: t, log: memlog.New(), path: filepath.Join(t.TempDir(), "rows.db")}
	var err error
	if h.model, err = readmodel.Open(t.Context(), h.path, h.log, readmodel.Options{Logger: slog.New(slog.DiscardHandler)}); err != nil {
		t.Fatal(err)
	}
	o := projections.Options{Logger: slog.New(slog.DiscardHandler), MinBackoff: time.Millisecond}
	if h.runner, err = projections.NewRunner(h.log, o, h.model); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- h.runner.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := errors.Join(<-ended, h.model.Close(), h.log.Close()); err != nil {
			t.Error(err)
		}
	})
	return h
}

func (h *fixture) write(stream string, facts ...events.Fact) events.Position {
	h.t.Helper()
	h.n++
	drafts, err := events.Encode(events.Origin{ID: events.NewCommandID(binary.BigEndian.AppendUint64(nil, h.n))}, facts)
	if err != nil {
		h.t.Fatal(err)
	}
	at, err := h.log.Append(h.t.Context(), stream, events.Any, drafts...)
	if err != nil {
		h.t.Fatal(err)
	}
	return at.Pos
}

func (h *fixture) submit(n int) events.Position {
	return h.write(fmt.Sprintf("job-%d", n), &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Tenant: "acme"}, Policy: &eventv1.JobPolicy{}, Slots: 2})
}

func (h *fixture) jobs() int64 {
	h.t.Helper()
	counts, err := h.model.CountJobs(h.t.Context(), readmodel.JobQuery{})
	if err != nil {
		h.t.Fatal(err)
	}
	return counts[operatorv1.JobState_JOB_STATE_OPEN]
}

func (h *fixture) wait(pos events.Position) {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(h.t.Context(), waitTimeout)
	defer cancel()
	if err := h.runner.WaitFor(ctx, h.model.Name(), pos); err != nil {
		h.t.Fatalf("waiting for position %d: %v; %+v", pos, err, h.runner.Status())
	}
}

// TestReadYourWrites checks that an event is visible to queries as soon as WaitFor returns.
func TestReadYourWrites(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	for i := range 50 {
		changed := h.model.Changed()
		h.wait(h.submit(i))
		if n := h.jobs(); n != int64(i+1) {
			t.Fatalf("%d jobs, want %d", n, i+1)
		}
		<-changed
	}
	if s := h.runner.Status()[0]; s.Records != 50 || s.Rate == 0 || s.Busy == 0 || s.Applied.IsZero() || s.Err != nil {
		t.Errorf("status: %+v", s)
	}
}

// TestRunnerRebuilds checks that counts stay complete during a requested rebuild and are correct
// after it.
func TestRunnerRebuilds(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	h := newFixture(t)
	var last events.Position
	for i := range 300 {
		last = h.submit(i)
	}
	h.wait(last)
	if err := h.runner.Rebuild(t.Context(), h.model.Name()); err != nil {
		t.Fatal(err)
	}
	for {
		if n := h.jobs(); n != 300 {
			t.Fatalf("%d jobs during the rebuild", n)
		}
		if !h.model.Rebuilding() {
			break
		}
	}
	h.wait(h.submit(300))
	if n := h.jobs(); n != 301 || h.runner.Status()[0].Rebuilds != 1 {
		t.Fatalf("%d jobs, %+v", n, h.runner.Status()[0])
	}
}

// TestRunnerRecovers checks that corruption found by a query is repaired automatically, even if
// nothing is appended.
func TestRunnerRecovers(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	h := newFixture(t)
	var last events.Position
	for i := range 2000 {
		last = h.submit(i)
	}
	h.wait(last)
	// The rebuild leaves a single file that no connection has cached.
	if err := h.runner.Rebuild(t.Context(), h.model.Name()); err != nil {
		t.Fatal(err)
	}
	h.wait(last)
	f, err := os.OpenFile(h.path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	for at := int64(4096); at < info.Size(); at += 4096 {
		if _, err := f.WriteAt(make([]byte, 4096), at); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	list := func() (int, error) {
		rows, _, err := h.model.Jobs(t.Context(), readmodel.JobQuery{Page: readmodel.Page{Limit: readmodel.MaxPage}})
		return len(rows), err
	}
	if _, err := list(); err == nil {
		t.Fatal("a query of the corrupt database succeeded")
	}
	deadline := time.Now().Add(waitTimeout)
	for {
		changed := h.model.Changed()
		if n, err := list(); err == nil && n == readmodel.MaxPage && h.jobs() == 2000 {
			return
		}
		select {
		case <-changed:
		case <-time.After(time.Until(deadline)):
			t.Fatalf("not repaired: %+v", h.runner.Status())
		}
	}
}

// TestNewDatabaseIsPartialUntilCaughtUp checks that a new database on a non-empty log reports
// ErrRebuilding until it has applied the existing events.
func TestNewDatabaseIsPartialUntilCaughtUp(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	end := h.write("job-old", &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Tenant: "a"}, Policy: &eventv1.JobPolicy{Redundancy: 2}, Slots: 2})
	m, err := readmodel.Open(t.Context(), filepath.Join(t.TempDir(), "fresh.db"), h.log, readmodel.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if _, err := m.Job(t.Context(), "old"); !errors.Is(err, readmodel.ErrRebuilding) || !m.Partial() {
		t.Fatalf("before anything was read: %v, partial %v", err, m.Partial())
	}
	for tick, err := range h.log.Tail(t.Context(), 0, m.Filter()) {
		if err != nil {
			t.Fatal(err)
		}
		if err := m.Apply(t.Context(), []events.Record{*tick.Event}, tick.Pos); err != nil {
			t.Fatal(err)
		}
		if tick.Pos >= end {
			break
		}
	}
	if _, err := m.Job(t.Context(), "old"); err != nil || m.Partial() {
		t.Fatalf("after all was read: %v, partial %v", err, m.Partial())
	}
}

// TestFindVerdictsCatchesUp checks that a verdict is found as soon as it is in the log.
func TestFindVerdictsCatchesUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := newFixture(t)
		index := readmodel.NewVerdictIndex(h.model, h.runner)
		for i := range 20 {
			spec := &eventv1.JobSpec{Pipeline: "p", Tenant: fmt.Sprint(i)}
			h.write(fmt.Sprint("job-", i), &eventv1.JobSubmitted{Spec: spec}, &eventv1.TaskVerified{})
			ids, err := index.FindVerdicts(t.Context(), []job.ReuseKey{job.ReuseKeyOf(spec)}, true)
			if err != nil || ids[0] != fmt.Sprint(i) {
				t.Fatalf("verdict %d: %q, %v", i, ids, err)
			}
		}
	})
}

func TestFindVerdictsWaitsOnceForStalledModel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := newFixture(t)
		model, err := readmodel.Open(t.Context(), "", h.log, readmodel.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer model.Close()
		stalled, err := projections.NewRunner(h.log, projections.Options{}, model) // It never runs.
		if err != nil {
			t.Fatal(err)
		}
		h.submit(0)
		index, begin := readmodel.NewVerdictIndex(model, stalled), time.Now()
		for range 3 {
			if _, err := index.FindVerdicts(t.Context(), nil, true); err != nil {
				t.Fatal(err)
			}
		}
		if waited := time.Since(begin); waited != time.Second {
			t.Errorf("three calls waited %v, want one second", waited)
		}
	})
}
