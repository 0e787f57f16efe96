package gateway_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// logEpoch is the time of the fake host's first event. The others follow at intervals of a minute.
var logEpoch = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

// submittedUs is the time at which each job of the fake host was submitted.
const submittedUs = 1234

// Read yields all facts of a stream.
func (h *fakeHost) Read(_ context.Context, stream string, _ events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		if h.unavailable.Load() {
			yield(events.Record{}, events.ErrUnavailable)
			return
		}
		if strings.HasPrefix(stream, actors.JobType+"-") {
			data, err := proto.Marshal(&eventv1.JobSubmitted{AtUs: submittedUs})
			yield(events.Record{Stream: stream, Draft: events.Draft{Type: "JobSubmitted", Data: data}}, err)
			return
		}
		h.mu.Lock()
		facts := h.facts
		h.mu.Unlock()
		for i, f := range facts {
			if f.to.Stream() != stream {
				continue
			}
			r := events.Record{Stream: stream, Time: logEpoch.Add(time.Duration(i) * time.Minute)}
			r.Type = events.TypeOf(f.fact)
			var err error
			r.Data, err = proto.Marshal(f.fact)
			if !yield(r, err) {
				return
			}
		}
	}
}

// expectAnswer requests the receipts for the results of tasks, and checks which of them the answer calls unrecorded.
func (w *scriptedWorker) expectAnswer(tasks []*workerv1.TaskAssign, unrecorded ...uint64) {
	w.t.Helper()
	request := new(workerv1.ReceiptRequest)
	for _, m := range tasks {
		request.Results = append(request.Results, &workerv1.SentResult{Job: m.Job, Slot: m.Slot, Token: m.Token})
	}
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_ReceiptRequest{ReceiptRequest: request}})
	m, _ := w.await("answer", func(m *workerv1.FromOrchestrator) bool { return m.GetReceiptAnswer() != nil })
	if got := m.GetReceiptAnswer().GetUnrecorded(); !slices.Equal(got, unrecorded) {
		w.t.Fatalf("unrecorded: %v, want %v", got, unrecorded)
	}
}

func (w *scriptedWorker) expectNoReceipt() {
	w.t.Helper()
	if len(w.receipts) > 0 {
		w.t.Fatalf("unexpected receipt: %v", w.receipt())
	}
}

func TestOnlyLoggedResultsGetRequestedReceipts(t *testing.T) {
	t.Parallel()
	r := newRig(t, receiptsAfter(time.Minute))
	w, _ := r.join(t, nil)
	spec := r.spec(t, []byte("input"))
	done, _ := w.assign("done", spec)
	w.expectRecorded(done)
	open, _ := w.assign("open", spec)
	rejected, _ := w.assign("rejected", spec)
	result := w.result(rejected, []byte("x"))
	result.Attestation[0] ^= 1
	w.sendResult(result, []byte("x"))
	w.outcome(rejected.Token)
	unknown := &workerv1.TaskAssign{Job: "unknown", Token: 7}

	all := []*workerv1.TaskAssign{done, done, open, rejected, unknown}
	w.expectAnswer(all, rejected.Token, unknown.Token)
	w.expectReceipt(done)
	w.expectAnswer([]*workerv1.TaskAssign{{Job: "done", Token: open.Token}}, open.Token)
	w.expectNoReceipt()

	r.host.unavailable.Store(true) // An outage must not make the worker forget a result.
	w.expectAnswer(all)
	w.expectNoReceipt()
	r.host.unavailable.Store(false)

	other, _ := r.join(t, nil)
	other.expectAnswer([]*workerv1.TaskAssign{done, open, unknown}, done.Token, open.Token, unknown.Token)
	other.expectNoReceipt()
}

// A worker of an earlier release makes no request, and so gets no receipt with which to accuse the operator.
func TestJobPaidBeforeRestoreGetsReceiptOnlyOnRequest(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *gateway.Config, d *gateway.Deps) {
		c.ReceiptInterval = 20 * time.Millisecond
		d.PaidBeforeRestore = func(context.Context, []string) ([]string, error) { return []string{"paid"}, nil }
	})
	w, _ := r.join(t, nil)
	spec := r.spec(t, []byte("input"))
	paid, _ := w.assign("paid", spec)
	w.expectRecorded(paid)
	fresh, _ := w.assign("fresh", spec)
	w.expectRecorded(fresh)
	w.expectReceipt(fresh)
	w.expectAnswer([]*workerv1.TaskAssign{paid})
	w.expectReceipt(paid)
}

func TestReceiptsWaitUntilPaidJobsAreKnown(t *testing.T) {
	t.Parallel()
	var known atomic.Bool
	var failures atomic.Int32
	r := newRig(t, func(c *gateway.Config, d *gateway.Deps) {
		c.ReceiptInterval = time.Minute // Only the drain causes a receipt.
		d.PaidBeforeRestore = func(context.Context, []string) ([]string, error) {
			if !known.Load() {
				failures.Add(1)
				return nil, errors.New("the ledger node is down")
			}
			return []string{"paid"}, nil
		}
	})
	w, _ := r.join(t, nil)
	spec := r.spec(t, []byte("input"))
	paid, _ := w.assign("paid", spec)
	w.expectRecorded(paid)
	fresh, _ := w.assign("fresh", spec)
	w.expectRecorded(fresh)
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Drain{Drain: &workerv1.Drain{}}})
	before := failures.Load()
	eventually(t, "repeated checks", func() bool { return failures.Load() >= before+2 })
	w.expectAnswer([]*workerv1.TaskAssign{{Job: "unknown", Token: 7}}, 7) // This reads all earlier messages.
	w.expectNoReceipt()

	known.Store(true)
	w.expectReceipt(fresh)
}

func TestDrainWaitsForHeldReceipts(t *testing.T) {
	t.Parallel()
	var draining atomic.Bool
	var checks atomic.Int32
	r := newRig(t, func(c *gateway.Config, d *gateway.Deps) {
		c.ReceiptInterval = time.Minute
		d.PaidBeforeRestore = func(context.Context, []string) ([]string, error) {
			if !draining.Load() || checks.Add(1) < 3 {
				return nil, errors.New("the ledger node is slow")
			}
			return nil, nil
		}
	})
	w, _ := r.join(t, nil)
	m, _ := w.assign("fresh", r.spec(t, []byte("input")))
	w.expectRecorded(m)
	draining.Store(true)
	closed := make(chan error, 1)
	go func() { closed <- errors.Join(r.gw.Drain(t.Context()), r.gw.Close()) }()
	w.expectReceipt(m)
	w.expectClose(workerv1.ErrorCode_ERROR_CODE_DRAINING)
	w.conn.Close() // The gateway waits for that.
	if err := <-closed; err != nil {
		t.Fatal(err)
	}
}

func TestDrainGivesUpOnHeldReceipts(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(_ *gateway.Config, d *gateway.Deps) {
		d.PaidBeforeRestore = func(ctx context.Context, _ []string) ([]string, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
	})
	w, _ := r.join(t, nil)
	m, _ := w.assign("fresh", r.spec(t, []byte("input")))
	w.expectRecorded(m)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if err := errors.Join(r.gw.Drain(ctx), ctx.Err()); err != nil {
		t.Fatal(err)
	}
}

// A lapsed attempt may still get its result into the log, until the slot closes.
func TestLapsedAttemptIsUndecided(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	w, _ := r.join(t, nil)
	m, _ := w.assign("job", r.spec(t, []byte("input")))
	do := func(c *eventv1.Command) {
		if _, err := r.host.Do(t.Context(), actors.SlotAddress("job", 0), c); err != nil {
			t.Fatal(err)
		}
	}
	strip := &eventv1.StripSlot{Token: m.Token, Reason: eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED}
	do(&eventv1.Command{Kind: &eventv1.Command_StripSlot{StripSlot: strip}})
	w.expectAnswer([]*workerv1.TaskAssign{m})
	do(&eventv1.Command{Kind: &eventv1.Command_CancelSlot{CancelSlot: &eventv1.CancelSlot{}}})
	w.expectAnswer([]*workerv1.TaskAssign{m}, m.Token)
	w.expectNoReceipt()
}

func TestRequestedReceiptHasTheTimeOfItsResult(t *testing.T) {
	t.Parallel()
	r := newRig(t, receiptsAfter(time.Minute))
	w, _ := r.join(t, nil)
	first, _ := w.assign("first", r.spec(t, []byte("input")))
	w.expectRecorded(first)
	second, _ := w.assign("second", r.spec(t, []byte("input")))
	w.expectRecorded(second)
	w.expectAnswer([]*workerv1.TaskAssign{second, first})
	for _, m := range []*workerv1.TaskAssign{first, second} {
		var recordedAt time.Time
		for record := range r.host.Read(t.Context(), actors.SlotAddress(m.Job, 0).Stream(), events.Span{}) {
			recordedAt = record.Time
		}
		if body := w.receipt(); body.Results[0].Job != m.Job || body.AtUs != recordedAt.UnixMicro() {
			t.Errorf("got %v, want job %s at %d", body, m.Job, recordedAt.UnixMicro())
		}
	}
}

// A restarted worker gets more lost receipts than one request covers. It sends no request to a gateway
// that would end the session because of it.
func TestAgentRequestsTheReceiptsInItsJournal(t *testing.T) {
	t.Parallel()
	for _, supported := range []bool{true, false} {
		t.Run(fmt.Sprint("supported=", supported), func(t *testing.T) {
			t.Parallel()
			r := newRig(t, func(c *gateway.Config, d *gateway.Deps) {
				c.MaxCredits = 1024
				if !supported {
					d.Events = nil
				}
			})
			w, _ := r.join(t, nil)
			spec := r.spec(t, []byte("input"))
			const n = wire.MaxRequestedReceipts + 10
			journal := "never-recorded 0 7\n"
			for i := range n {
				m, _ := w.assign(fmt.Sprint("job-", i), spec)
				w.expectRecorded(m)
				journal += fmt.Sprintln(m.Job, m.Slot, m.Token)
			}
			w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Drain{Drain: &workerv1.Drain{}}})
			for receipted := 0; receipted < n; {
				receipted += len(w.receipt().Results)
			}
			_ = w.conn.Close()

			path := filepath.Join(t.TempDir(), "journal")
			if err := os.WriteFile(path, []byte(journal), 0o600); err != nil {
				t.Fatal(err)
			}
			_, a, stop := startAgent(t, r, func(c *agent.Config) {
				c.Key = w.key
				c.OpenJournal = func([]byte, bool) (*os.File, error) { return os.OpenFile(path, os.O_RDWR, 0) }
			})
			eventually(t, "admission", func() bool { return a.Status().Tier > 0 })
			if supported {
				eventually(t, "receipts", func() bool { return a.Stats().Receipted == n })
				eventually(t, "an empty journal", func() bool { info, err := os.Stat(path); return err == nil && info.Size() == 0 })
				journal = ""
			}
			if err := stop(); err != nil {
				t.Fatal(err)
			}
			if left, err := os.ReadFile(path); err != nil || string(left) != journal {
				t.Errorf("the journal has %d bytes, want %d; error: %v", len(left), len(journal), err)
			}
			if closed := r.gw.Stats().Closed; closed["OUT_OF_ORDER"] > 0 {
				t.Errorf("closed sessions: %v", closed)
			}
		})
	}
}
