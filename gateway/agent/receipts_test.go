package agent

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

type failingRunner struct{}

func (failingRunner) Load(context.Context, [32]byte, []byte) error { return nil }
func (failingRunner) Run(context.Context, Task) (Result, error)    { return Result{}, io.EOF }

func testKey(n byte) ed25519.PrivateKey { return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{n}, 32)) }

func public(k ed25519.PrivateKey) ed25519.PublicKey { return k.Public().(ed25519.PublicKey) }

// receiptFixture is an agent's session, together with the receipts that it delivered and its log
// output.
type receiptFixture struct {
	*session
	delivered []Receipt
	log       bytes.Buffer
}

const server, worker, stranger = 1, 2, 3

func newReceiptFixture(t *testing.T) *receiptFixture {
	t.Helper()
	w := &receiptFixture{}
	a, err := New(Config{
		Server: "http://127.0.0.1:1", Key: testKey(worker), Runner: failingRunner{}, OnReceipt: func(r Receipt) { w.delivered = append(w.delivered, r) },
		Log: slog.New(slog.NewTextHandler(&w.log, nil)),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.writers.Close)
	w.session = &session{agent: a, serverKey: public(testKey(server))}
	return w
}

func sumOf(n byte) [32]byte {
	return proof.Checksum(eventv1.ResultStatus_RESULT_STATUS_OK, uint64(n), [32]byte{n})
}

// addSent records a sent result with token n and job "job-n".
func (w *receiptFixture) addSent(n byte) {
	w.agent.tasks.outbox.put(uint64(n), sentResult{job: fmt.Sprint("job-", n), slot: uint32(n), checksum: sumOf(n)})
}

func recordedResult(n byte) proof.Recorded {
	return proof.Recorded{Job: fmt.Sprint("job-", n), Slot: uint32(n), Token: uint64(n), Checksum: sumOf(n), Attested: true}
}

func signedReceipts(by, to byte, results ...proof.Recorded) *workerv1.Receipts {
	var b []byte
	for _, r := range results {
		b = proof.AppendRecorded(b, r)
	}
	return proof.SignRecorded(testKey(by), public(testKey(to)), 1, b)
}

func TestReceiptsAreComparedWithSentResults(t *testing.T) {
	changed := func(change func(*proof.Recorded)) proof.Recorded {
		r := recordedResult(1)
		change(&r)
		return r
	}
	for name, c := range map[string]struct {
		results []proof.Recorded
		strange int
		accused bool
	}{
		"as sent":          {[]proof.Recorded{recordedResult(1), recordedResult(2)}, 0, false},
		"another checksum": {[]proof.Recorded{changed(func(r *proof.Recorded) { r.Checksum[0]++ }), recordedResult(2)}, 1, true},
		"another job":      {[]proof.Recorded{changed(func(r *proof.Recorded) { r.Job = "job-9" })}, 1, true},
		"another slot":     {[]proof.Recorded{changed(func(r *proof.Recorded) { r.Slot++ })}, 1, true},
		"before a restart": {[]proof.Recorded{recordedResult(7), recordedResult(8)}, 2, false},
		"not attested":     {[]proof.Recorded{changed(func(r *proof.Recorded) { r.Attested = false })}, 1, true},
	} {
		w := newReceiptFixture(t)
		w.addSent(1)
		w.addSent(2)
		m := signedReceipts(server, worker, c.results...)
		w.handleReceipts(m)
		if len(w.delivered) != 1 || w.delivered[0].Strange != c.strange || w.delivered[0].Recorded != m || len(w.delivered[0].Results.Results) != len(c.results) {
			t.Errorf("%s: %+v", name, w.delivered)
		}
		if warned := strings.Contains(w.log.String(), "results=") && strings.Contains(w.log.String(), "WARN"); warned != c.accused {
			t.Errorf("%s: log %q", name, w.log.String())
		}
		if n := w.agent.Stats().Receipted; n != uint64(len(c.results)) {
			t.Errorf("%s: Stats.Receipted is %d", name, n)
		}
	}
}

func TestForgedReceiptsAreRefused(t *testing.T) {
	tampered := signedReceipts(server, worker, recordedResult(1))
	tampered.Body[len(tampered.Body)-1] ^= 1
	for name, m := range map[string]*workerv1.Receipts{
		"signed by another key":  signedReceipts(stranger, worker, recordedResult(1)),
		"for another worker":     signedReceipts(server, stranger, recordedResult(1)),
		"tampered with":          tampered,
		"with no results":        signedReceipts(server, worker),
		"with no body":           {Signature: make([]byte, 64)},
		"with a short signature": {Body: signedReceipts(server, worker, recordedResult(1)).Body, Signature: []byte{1}},
	} {
		w := newReceiptFixture(t)
		w.addSent(1)
		w.handleReceipts(m)
		if s := w.agent.Stats(); len(w.delivered) != 0 || s.Forged != 1 || s.Receipted != 0 || !strings.Contains(w.log.String(), "failed verification") {
			t.Errorf("%s: delivered %v, stats %+v", name, w.delivered, s)
		}
		// the genuine receipt still matches its result
		w.handleReceipts(signedReceipts(server, worker, recordedResult(1)))
		if len(w.delivered) != 1 || w.delivered[0].Strange != 0 {
			t.Errorf("%s: after the genuine receipt, delivered %+v", name, w.delivered)
		}
	}
}

// A draining worker waits only for the receipts of recorded results.
func TestOnlyRecordedResultsAreWaitedFor(t *testing.T) {
	w := newReceiptFixture(t)
	d := w.agent.tasks
	waits := func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		select {
		case <-d.outbox.allReceipted():
			return false
		default:
			return true
		}
	}
	for n := range byte(4) {
		w.addSent(n)
	}
	if waits() {
		t.Fatal("waits although no result was recorded")
	}
	d.settle(&workerv1.TaskSettled{Tokens: []uint64{1, 2}, Outcome: workerv1.TaskOutcome_TASK_OUTCOME_RECORDED}, nil)
	d.settle(&workerv1.TaskSettled{Tokens: []uint64{3}, Outcome: workerv1.TaskOutcome_TASK_OUTCOME_STALE}, nil)
	w.handleReceipts(signedReceipts(server, worker, recordedResult(1)))
	if !waits() {
		t.Fatal("does not wait for the second receipt")
	}
	w.handleReceipts(signedReceipts(server, worker, recordedResult(2)))
	if waits() {
		t.Fatal("waits although all receipts have arrived")
	}
	// A receipt that arrives before the result's acknowledgement leaves nothing to wait for.
	w.handleReceipts(signedReceipts(server, worker, recordedResult(0)))
	d.settle(&workerv1.TaskSettled{Tokens: []uint64{0}, Outcome: workerv1.TaskOutcome_TASK_OUTCOME_RECORDED}, nil)
	if waits() {
		t.Fatal("waits for a receipt that has already arrived")
	}
}

func TestOutboxIsBounded(t *testing.T) {
	var o outbox
	const n = 3 * maxUnreceipted
	for token := range uint64(n) {
		o.put(token, sentResult{job: "job"})
		o.markRecorded(token)
		if token%2 == 0 {
			o.remove(token)
		}
	}
	if len(o.results) > maxUnreceipted || len(o.order) > 2*maxUnreceipted || o.awaiting != len(o.results) {
		t.Fatalf("%d results, %d tokens in order, %d awaiting a receipt", len(o.results), len(o.order), o.awaiting)
	}
	if o.results[n-1] == nil {
		t.Fatal("the newest result was evicted")
	}
}

// The receipt for a rejected result is delivered only if the orchestrator signed it and the task is
// known.
func TestReceiptsOfRefusals(t *testing.T) {
	w := newReceiptFixture(t)
	d := w.agent.tasks
	refuse := func(token uint64, key byte) {
		m := &workerv1.TaskSettled{Tokens: []uint64{token}, Outcome: workerv1.TaskOutcome_TASK_OUTCOME_REJECTED, Reason: 3, AtUs: 9}
		m.Receipt = ed25519.Sign(testKey(key), wire.RefusedText(public(testKey(worker)), token, m.Reason, m.AtUs))
		d.settle(m, w.serverKey)
	}
	for token := range uint64(3) {
		d.byToken[token] = &heldTask{assign: &workerv1.TaskAssign{Token: token, Job: fmt.Sprint("job-", token), Slot: 4}}
	}
	refuse(0, server)
	refuse(1, stranger)
	refuse(9, server)
	if len(w.delivered) != 1 || w.delivered[0].Refused == nil || w.delivered[0].Job != "job-0" || w.delivered[0].Slot != 4 {
		t.Fatalf("delivered %+v", w.delivered)
	}
}
