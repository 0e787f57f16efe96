package federation

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func public(key ed25519.PrivateKey) ed25519.PublicKey { return key.Public().(ed25519.PublicKey) }

// payment is a transfer sent by a client. Its acknowledgement gives one of two guarantees:
//
//   - With a height, the payment is permanently in that block, regardless of later crashes.
//   - Without a height, the payment will be included in a block if the acknowledging process stays
//     alive until then.
//
// If that process dies, the client resubmits the same bytes to another orchestrator, which never
// pays twice.
type payment struct {
	tx        []byte
	id        ledger.Hash
	ackedBy   *operator // the operator that acknowledged the payment last, or nil
	killCount int       // ackedBy's kill count before the submission
	height    uint64    // the block height in the acknowledgement, or 0
}

// traffic simulates clients that pay each other through several orchestrators until it is stopped.
type traffic struct {
	fed  *federation
	stop chan struct{}
	work sync.WaitGroup

	mu         sync.Mutex
	sent       []*payment // guarded by mu; only acknowledged payments are added
	nextSender int        // guarded by mu; selects the client that pays next
}

// startTraffic starts one sender per operator, each with the given pause between payments. Every
// eighth payment waits for its block.
func (f *federation) startTraffic(pause time.Duration, by ...*operator) *traffic {
	tr := &traffic{fed: f, stop: make(chan struct{})}
	for i := range by {
		tr.work.Go(func() { tr.send(by, i, pause) })
	}
	f.Cleanup(tr.stopSending)
	return tr
}

// stopSending stops the senders and waits for them. It may be called more than once.
func (tr *traffic) stopSending() {
	select {
	case <-tr.stop:
	default:
		close(tr.stop)
	}
	tr.work.Wait()
}

func (tr *traffic) send(by []*operator, own int, pause time.Duration) {
	var height uint64
	for n := 0; ; n++ {
		if n%16 == 0 {
			for i := range by { // Use the first operator that responds.
				if now := by[(own+i)%len(by)].ledgerStatus(); now != nil {
					height = max(height, now.Height)
					break
				}
			}
		}
		p := tr.nextPayment(height)
		for i := own; p.ackedBy == nil; i++ {
			select {
			case <-tr.stop:
				return // The payment was never acknowledged, so it is not recorded.
			default:
			}
			wait := uint32(0)
			if n%8 == 0 {
				wait = 1000
			}
			if p.submit(by[i%len(by)], wait) != nil { // Try the next operator.
				time.Sleep(10 * time.Millisecond)
			}
		}
		tr.mu.Lock()
		tr.sent = append(tr.sent, p)
		tr.mu.Unlock()
		select {
		case <-tr.stop:
			return
		case <-time.After(pause):
		}
	}
}

func (tr *traffic) nextPayment(height uint64) *payment {
	tr.mu.Lock()
	tr.nextSender++
	from, to := tr.fed.clients[tr.nextSender%len(tr.fed.clients)], tr.fed.clients[(tr.nextSender+1)%len(tr.fed.clients)]
	tr.mu.Unlock()
	return newPayment(&ledgerv1.Transaction{ChainId: tr.fed.chain, ValidUntil: height + validityBlocks}, from, public(to), 7)
}

// newPayment turns t into a signed transfer of amount.
func newPayment(t *ledgerv1.Transaction, from ed25519.PrivateKey, to []byte, amount uint64) *payment {
	t.Sender, t.Salt = public(from), make([]byte, 16)
	rand.Read(t.Salt) // never fails
	t.Actions = []*ledgerv1.Action{{Kind: &ledgerv1.Action_Transfer{Transfer: &ledgerv1.Transfer{To: to, Amount: amount}}}}
	p := &payment{tx: ledger.Sign(t, from)}
	if c, err := ledger.Check(t.ChainId, p.tx); err == nil {
		p.id = c.ID()
	}
	return p
}

// submit sends the payment to an operator and records the acknowledgement.
func (p *payment) submit(to *operator, waitMs uint32) error {
	kills := to.killCount()
	ctx, cancel := context.WithTimeout(to.Context(), site.Scale(2*time.Second))
	defer cancel()
	res, err := to.ledger.SubmitTransaction(ctx, &operatorv1.SubmitTransactionRequest{Transaction: p.tx, WaitMs: waitMs})
	if err == nil {
		p.ackedBy, p.killCount, p.height = to, kills, res.Height
	}
	return err
}

// guaranteed reports whether the acknowledgement guarantees that the payment ends up in a block.
func (p *payment) guaranteed() bool { return p.height > 0 || p.ackedBy.killCount() == p.killCount }

// finish stops the traffic and compares the chain with the acknowledgements: every acknowledged
// payment must be executed exactly once. Payments that lost their guarantee when an orchestrator
// was killed are resubmitted first.
func (tr *traffic) finish(sources ...*operator) {
	f := tr.fed
	f.Helper()
	tr.stopSending()
	if len(tr.sent) < 20 {
		f.Fatalf("only %d payments were sent", len(tr.sent))
	}
	r := sources[0].summarizeChain(sources[0].height())
	orphans, lost, withHeight := 0, 0, 0
	for _, p := range tr.sent {
		if p.height > 0 {
			withHeight++
		}
		if !p.guaranteed() {
			orphans++
			if r.included[p.id] == 0 {
				lost++
			}
			f.must(p.submit(sources[0], 0))
		}
	}
	missing := 0
	sources[0].Poll("every payment is in a block", func() bool {
		r = sources[0].summarizeChain(sources[0].height())
		missing = 0
		for _, p := range tr.sent {
			if r.executed[p.id] == 0 {
				missing++
			}
		}
		if missing > 0 {
			// Reading all blocks is expensive for the orchestrator, so poll less often.
			time.Sleep(200 * time.Millisecond)
		}
		return missing == 0 || f.Context().Err() != nil
	})
	duplicates := 0
	for _, p := range tr.sent {
		if r.included[p.id] > 1 {
			duplicates++
		}
		if n := r.executed[p.id]; n != 1 {
			f.Errorf("payment %x was executed %d times, want once", p.id, n)
		}
		if p.height > 0 && p.height != r.height[p.id] {
			f.Errorf("payment %x was acknowledged at height %d but is in block %d", p.id, p.height, r.height[p.id])
		}
	}
	if r.equivocations != f.byzantineCount {
		f.Errorf("%d validators were convicted of equivocation, want %d", r.equivocations, f.byzantineCount)
	}
	f.Logf("%d payments, each executed once; %d acknowledged with a height; %d resubmitted after a kill, of which %d were in no block yet; %d included again without effect; refused: %v",
		len(tr.sent), withHeight, orphans, lost, duplicates, r.refused)
}
