package gateway_test

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func receiptsAfter(d time.Duration) func(*gateway.Config, *gateway.Deps) {
	return func(c *gateway.Config, _ *gateway.Deps) { c.ReceiptInterval = d }
}

// receipt waits for a receipt and verifies it using only the public keys.
func (w *scriptedWorker) receipt() *workerv1.ReceiptsBody {
	w.t.Helper()
	if len(w.receipts) == 0 {
		m, _ := w.await("receipts", func(m *workerv1.FromOrchestrator) bool { return m.GetReceipts() != nil })
		w.receipts = append(w.receipts, m.GetReceipts())
	}
	body, err := proof.VerifyRecorded(w.serverKey, w.public(), w.receipts[0])
	w.receipts = w.receipts[1:]
	if err != nil {
		w.t.Fatal(err)
	}
	return body
}

func (w *scriptedWorker) expectReceipt(results ...*workerv1.TaskAssign) {
	w.t.Helper()
	body := w.receipt()
	if len(body.Results) != len(results) {
		w.t.Fatalf("a receipt for %d results, want %d: %v", len(body.Results), len(results), body)
	}
	for i, m := range results {
		want := proof.Checksum(eventv1.ResultStatus_RESULT_STATUS_OK, 100, [32]byte(w.result(m, []byte("x")).OutputSha256))
		r := body.Results[i]
		if r.Job != m.GetJob() || r.Slot != m.GetSlot() || r.Token != m.GetToken() || [32]byte(r.Checksum) != want || !r.Attested {
			w.t.Fatalf("receipt for %v, want job %s, token %d, checksum %x", r, m.GetJob(), m.GetToken(), want)
		}
		if r.SubmittedUs != submittedUs {
			w.t.Fatalf("the receipt says that job %s was submitted at %d, want %d", r.Job, r.SubmittedUs, submittedUs)
		}
	}
}

func (w *scriptedWorker) expectRecorded(m *workerv1.TaskAssign) {
	w.t.Helper()
	w.sendResult(w.result(m, []byte("x")), []byte("x"))
	if o := w.outcome(m.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_RECORDED {
		w.t.Fatalf("outcome %s", o)
	}
}

func TestReceiptFollowsResultAcknowledgement(t *testing.T) {
	t.Parallel()
	r := newRig(t, receiptsAfter(20*time.Millisecond))
	w, _ := r.join(t, nil)
	for i := range 3 {
		m, _ := w.assign(fmt.Sprint("job-", i), r.spec(t, []byte("input")))
		w.expectRecorded(m)
		w.expectReceipt(m)
	}
}

// Results that arrive close together share one signature.
func TestResultsAreBatchedIntoOneReceipt(t *testing.T) {
	t.Parallel()
	r := newRig(t, receiptsAfter(time.Minute))
	w, _ := r.join(t, nil)
	var all []*workerv1.TaskAssign
	for i := range 5 {
		m, _ := w.assign(fmt.Sprint("job-", i), r.spec(t, []byte("input")))
		all = append(all, m)
	}
	for _, m := range all {
		w.expectRecorded(m)
	}
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Drain{Drain: &workerv1.Drain{Reason: "enough"}}})
	w.expectReceipt(all...)
	if n := r.gw.Stats().Receipts; n != 1 {
		t.Fatalf("%d receipts were signed, want 1", n)
	}
}

func TestAFullReceiptDoesNotWait(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *gateway.Config, _ *gateway.Deps) { c.ReceiptInterval = time.Minute; c.MaxCredits = 1024 })
	w, _ := r.join(t, nil)
	spec := r.spec(t, []byte("input"))
	for i := range proof.MaxRecorded {
		m, _ := w.assign(fmt.Sprint("job-", i), spec)
		w.sendResult(w.result(m, []byte("x")), []byte("x"))
	}
	body := w.receipt()
	if len(body.Results) != proof.MaxRecorded {
		t.Fatalf("the receipt has %d results, want a full one", len(body.Results))
	}
	last, _ := w.assign("last", spec)
	w.expectRecorded(last)
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Drain{Drain: &workerv1.Drain{Reason: "enough"}}})
	w.expectReceipt(last)
}

func TestReceiptsAreSentBeforeClose(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*rig, *scriptedWorker){
		"the gateway closes": func(r *rig, _ *scriptedWorker) { go r.gw.Close() },
		"the worker violates the protocol": func(_ *rig, w *scriptedWorker) {
			w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Hello{Hello: &workerv1.Hello{PublicKey: w.public(), Version: 1}}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, receiptsAfter(time.Minute))
			w, _ := r.join(t, nil)
			m, _ := w.assign("job", r.spec(t, []byte("input")))
			w.expectRecorded(m)
			end(r, w)
			w.expectReceipt(m)
		})
	}
}

// A draining worker gets its receipts as soon as it finishes its last task.
func TestReceiptsComeWhenTheLastTaskOfADrainIsDone(t *testing.T) {
	t.Parallel()
	r := newRig(t, receiptsAfter(time.Minute))
	w, _ := r.join(t, nil)
	a, _ := w.assign("a", r.spec(t, []byte("input")))
	b, _ := w.assign("b", r.spec(t, []byte("input")))
	w.expectRecorded(a)
	w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Drain{Drain: &workerv1.Drain{Reason: "enough"}}})
	w.expectRecorded(b)
	w.expectReceipt(a, b)
}

// A worker that reconnects, or opens a second connection, gets the receipts of its previous
// session.
func TestReceiptsAreSentInNextSession(t *testing.T) {
	t.Parallel()
	for name, leave := range map[string]func(*rig, *scriptedWorker){
		"after a drop": func(r *rig, w *scriptedWorker) {
			_ = w.conn.Close()
			r.host.eventually(t, "gone", func() bool { return r.host.gone[string(w.public())] == 1 })
		},
		"replaced": func(*rig, *scriptedWorker) {},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, receiptsAfter(time.Minute))
			w, _ := r.join(t, nil)
			m, _ := w.assign("job", r.spec(t, []byte("input")))
			w.expectRecorded(m)
			leave(r, w)
			again := r.dial(t, w.key)
			again.hello()
			again.prove(m.GetToken())
			again.expectReceipt(m)
		})
	}
}

func TestRejectedResultsAreInNoReceipt(t *testing.T) {
	t.Parallel()
	r := newRig(t, receiptsAfter(20*time.Millisecond))
	w, _ := r.join(t, nil)
	bad, _ := w.assign("bad", r.spec(t, []byte("input")))
	result := w.result(bad, []byte("x"))
	result.Attestation[0] ^= 1
	w.sendResult(result, []byte("x"))
	if o := w.outcome(bad.GetToken()).GetOutcome(); o != workerv1.TaskOutcome_TASK_OUTCOME_REJECTED {
		t.Fatalf("outcome %s", o)
	}
	good, _ := w.assign("good", r.spec(t, []byte("input")))
	w.expectRecorded(good)
	w.expectReceipt(good)
}

// receiptStore collects the receipts that an agent receives.
type receiptStore struct {
	mu   sync.Mutex
	kept []agent.Receipt
}

func (s *receiptStore) put(r agent.Receipt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kept = append(s.kept, r)
}

func (s *receiptStore) list() []agent.Receipt {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]agent.Receipt(nil), s.kept...)
}

func TestAgentKeepsReceipts(t *testing.T) {
	t.Parallel()
	r := newRig(t, receiptsAfter(20*time.Millisecond))
	var kept receiptStore
	key, a, _ := startAgent(t, r, func(c *agent.Config) { c.OnReceipt = kept.put })
	r.host.waitReady(t, key)
	r.host.submit("job", r.spec(t, []byte("input")))
	r.host.dispatch(t, "job", 0, key)
	eventually(t, "receipt", func() bool { return len(kept.list()) > 0 })
	got := kept.list()
	if a.Stats().Receipted != 1 || len(got) != 1 || got[0].Strange != 0 || len(got[0].Results.GetResults()) != 1 || got[0].Results.Results[0].Job != "job" {
		t.Fatalf("kept %+v", got)
	}
	if _, err := proof.VerifyRecorded(r.key.Public().(ed25519.PublicKey), key, got[0].Recorded); err != nil {
		t.Fatal(err)
	}
}

// A stopping agent gets its receipts before it exits, however long the receipt interval is.
func TestAgentLeavesWithItsReceipts(t *testing.T) {
	t.Parallel()
	r := newRig(t, receiptsAfter(time.Minute))
	var kept receiptStore
	key, a, stop := startAgent(t, r, func(c *agent.Config) { c.OnReceipt = kept.put })
	r.host.waitReady(t, key)
	r.host.submit("job", r.spec(t, []byte("input")))
	r.host.dispatch(t, "job", 0, key)
	eventually(t, "acknowledged", func() bool { return a.Stats().Recorded == 1 })
	begin := time.Now()
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	if got := kept.list(); len(got) != 1 || a.Stats().Receipted != 1 {
		t.Fatalf("kept %+v after %s", got, time.Since(begin))
	}
}

func TestAgentKeepsTheReceiptOfARefusal(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	var kept receiptStore
	key, _, _ := startAgent(t, r, func(c *agent.Config) {
		c.OnReceipt = kept.put
		c.Runner = excessFuelRunner{}
	})
	r.host.waitReady(t, key)
	r.host.submit("job", r.spec(t, []byte("input")))
	r.host.dispatch(t, "job", 0, key)
	eventually(t, "refusal", func() bool { return len(kept.list()) > 0 })
	got := kept.list()[0]
	if got.Refused == nil || got.Job != "job" || eventv1.RejectReason(got.Refused.Reason) != eventv1.RejectReason_REJECT_REASON_FUEL {
		t.Fatalf("kept %+v", got)
	}
	text := wire.RefusedText(key, got.Refused.Tokens[0], got.Refused.Reason, got.Refused.AtUs)
	if !ed25519.Verify(got.Orchestrator, text, got.Refused.Receipt) {
		t.Fatal("the refusal is not signed by the orchestrator")
	}
}

// excessFuelRunner reports more fuel than the task's limit.
type excessFuelRunner struct{}

func (excessFuelRunner) Load(context.Context, [32]byte, []byte) error { return nil }

func (excessFuelRunner) Run(ctx context.Context, t agent.Task) (agent.Result, error) {
	r, err := (&reverseRunner{}).Run(ctx, t)
	if t.Job != "" {
		r.Fuel = 1 << 40
	}
	return r, err
}

// If a draining worker's last task fails or is cancelled, the worker gets the receipts for its
// earlier results.
func TestReceiptsComeWhenTheLastTaskOfADrainIsGivenUp(t *testing.T) {
	t.Parallel()
	for name, giveUp := range map[string]func(*rig, *scriptedWorker, *workerv1.TaskAssign){
		"by the worker": func(_ *rig, w *scriptedWorker, m *workerv1.TaskAssign) {
			w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskFailed{TaskFailed: &workerv1.TaskFailed{Token: m.GetToken()}}})
		},
		"by the orchestrator": func(r *rig, _ *scriptedWorker, _ *workerv1.TaskAssign) {
			if _, err := r.host.Do(t.Context(), actors.SlotAddress("b", 0), &eventv1.Command{Kind: &eventv1.Command_CancelSlot{
				CancelSlot: &eventv1.CancelSlot{Reason: "decided"},
			}}); err != nil {
				t.Error(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, receiptsAfter(time.Minute))
			w, _ := r.join(t, nil)
			a, _ := w.assign("a", r.spec(t, []byte("input")))
			b, _ := w.assign("b", r.spec(t, []byte("input")))
			w.expectRecorded(a)
			w.sendMessage(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Drain{Drain: &workerv1.Drain{Reason: "enough"}}})
			r.host.eventually(t, "draining", func() bool { return r.host.draining[string(w.public())] })
			giveUp(r, w, b)
			w.expectReceipt(a)
		})
	}
}

// A result that is recorded while its worker is disconnected appears in a receipt when the worker
// reconnects.
func TestReceiptsOfResultsThatWereRecordedMeanwhile(t *testing.T) {
	t.Parallel()
	r := newRig(t, receiptsAfter(time.Minute))
	w, _ := r.join(t, nil)
	m, _ := w.assign("job", r.spec(t, []byte("input")))
	r.host.unavailable.Store(true) // Keep the result from being recorded for now.
	w.sendResult(w.result(m, []byte("x")), []byte("x"))
	eventually(t, "the result is pending", func() bool { return w.resultIsPending(m.GetToken()) })
	_ = w.conn.Close()
	eventually(t, "gone", func() bool { return r.gw.Stats().Sessions == 0 })
	r.host.unavailable.Store(false)
	eventually(t, "recorded", func() bool { return r.gw.Stats().Recorded == 1 })
	again := r.dial(t, w.key)
	again.hello()
	again.prove()
	again.expectReceipt(m)
}

// resultIsPending reports whether the gateway is recording the token's result, in which case it
// treats another result as a duplicate.
func (w *scriptedWorker) resultIsPending(token uint64) bool {
	none := sha256.Sum256(nil)
	w.sendResult(&workerv1.TaskResult{Token: token, OutputSha256: none[:]}, nil)
	return w.outcome(token).GetOutcome() == workerv1.TaskOutcome_TASK_OUTCOME_DUPLICATE
}
