package dashboard

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// countingLedger counts the callers blocked in Await and the calls of ListBlocks. Calling end
// simulates a ledger that has stopped.
type countingLedger struct {
	*fakeLedger
	waiting atomic.Int64
	lists   atomic.Int64
	life    context.Context
	end     context.CancelFunc
}

func (w *countingLedger) Await(ctx context.Context, height uint64) error {
	w.waiting.Add(1)
	defer w.waiting.Add(-1)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(w.life, stop)()
	return w.fakeLedger.Await(ctx, height)
}

func (w *countingLedger) ListBlocks(ctx context.Context, req *operatorv1.ListBlocksRequest) (*operatorv1.ListBlocksResponse, error) {
	w.lists.Add(1)
	if w.life.Err() != nil {
		return nil, &Refusal{Code: "CLOSED", Text: "The ledger has ended."}
	}
	return w.fakeLedger.ListBlocks(ctx, req)
}

// newCountingLedgerFixture returns a fixture with a countingLedger of height 1.
func newCountingLedgerFixture(t *testing.T, change func(*Deps)) (*fixture, *countingLedger) {
	w := &countingLedger{fakeLedger: newFakeLedger(t, time.Now().UnixMicro(), nil, nil)}
	w.life, w.end = context.WithCancel(t.Context())
	s := newFixture(t, func(d *Deps) {
		d.Ledger = w
		if change != nil {
			change(d)
		}
	})
	w.addBlock()
	return s, w
}

func renderQuickly(d *Deps) { d.Limits.RenderEvery = 20 * time.Millisecond }

func TestLedgerPagesFollowTheBlocks(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s, w := newCountingLedgerFixture(t, renderQuickly)
	body := s.expectPage("/ledger/blocks")
	at := strings.ReplaceAll(between(body, `hx-sse:connect="`, `" hx-swap`), "&amp;", "&")
	if at != "/live/ledger/blocks?since=1" {
		t.Fatalf("unexpected stream URL %q", at)
	}
	s.listen(at, "").expectSilence(200 * time.Millisecond) // the client already has this rendering
	l := s.listen(at, "")
	waitUntil(t, "the page waits for a block", func() bool { return w.waiting.Load() == 1 })
	w.addBlock()
	e := l.await(linkBlock(2))
	if pos, _, _ := strings.Cut(e.id, "-"); pos != "2" {
		t.Errorf("event id %s, the ledger is at 2", e.id)
	}
	l.close()
	s.listen(at, e.id).expectSilence(200 * time.Millisecond) // a client that missed nothing receives nothing
	w.addBlock()
	s.listen(at, e.id).await(linkBlock(3))
}

// Job events do not re-render ledger pages, and an idle ledger page makes no queries.
func TestLedgerPagesWaitForBlocksOnly(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s, w := newCountingLedgerFixture(t, renderQuickly)
	l := s.listen("/live/ledger/blocks", "")
	l.await(linkBlock(1))
	waitUntil(t, "the page waits for a block", func() bool { return w.waiting.Load() == 1 })
	asked := w.lists.Load()
	s.addWorkers()
	for range 20 {
		s.sim.submit(nil)
	}
	s.sim.runAllTasks()
	s.sim.mustExecute(actors.WorkerAddress(s.sim.key(0)), workerCmd(&eventv1.RecordWork{Delta: &eventv1.Tally{Agreed: 1}}))
	s.waitForModel()
	l.expectSilence(200 * time.Millisecond)
	if n := w.lists.Load(); n != asked {
		t.Errorf("%d ListBlocks calls without a new block", n-asked)
	}
	waitUntil(t, "no feed is waiting for a block", func() bool { return w.waiting.Load() == 0 })
}

// With the default limits, a page is rendered at most twice per second for all its clients
// together.
func TestManyBlocksCostTwoRendersASecond(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s, w := newCountingLedgerFixture(t, nil)
	listeners := make([]*sseClient, 4)
	for i := range listeners {
		listeners[i] = s.listen("/live/ledger/blocks", "")
		listeners[i].await(linkBlock(1))
	}
	begin, asked := time.Now(), w.lists.Load()
	for time.Since(begin) < soaktest.Size(time.Second, time.Second, 2*time.Second) {
		w.addBlock()
		time.Sleep(2 * time.Millisecond)
	}
	for _, l := range listeners {
		l.await(fmt.Sprintf(`href="%s"`, linkBlock(w.Height())))
	}
	if n, limit := w.lists.Load()-asked, int64(time.Since(begin).Seconds()*2)+2; n > limit {
		t.Errorf("%d renderings of %d blocks in %.1f s, at most %d", n, w.Height(), time.Since(begin).Seconds(), limit)
	}
}

func TestLivePageReportsClosedLedger(t *testing.T) {
	t.Parallel()
	s, w := newCountingLedgerFixture(t, renderQuickly)
	l := s.listen("/live/ledger/blocks", "")
	l.await(linkBlock(1))
	waitUntil(t, "the page waits for a block", func() bool { return w.waiting.Load() == 1 })
	w.end()
	if e := l.await("The ledger has ended."); e.event != "trouble" {
		t.Errorf("SSE event type %q, want trouble", e.event)
	}
	l.close()
	waitUntil(t, "no feed is waiting for a block", func() bool { return w.waiting.Load() == 0 })
}

func TestImmutablePagesAreNotLive(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s, _, all := newLedgerFixture(t, nil)
	for _, path := range []string{"/ledger/blocks/2", "/ledger/transactions/" + hexOf(all.slash)} {
		if strings.Contains(s.expectPage(path), "hx-sse:connect") {
			t.Errorf("%s is live", path)
		}
		if a := s.get("/live" + path); a.status == 200 {
			t.Errorf("/live%s: %d", path, a.status)
		}
	}
}
