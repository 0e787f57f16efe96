package federation

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func public(key ed25519.PrivateKey) ed25519.PublicKey { return key.Public().(ed25519.PublicKey) }

// payment is a transfer of a client. What an acknowledgement promises:
//
//	with a height       it is in that block, for good, whatever dies
//	without a height    it comes into one block, if the process that gave the word lives until then
//
// A client whose orchestrator died repeats the same bytes elsewhere: that never pays twice.
type payment struct {
	tx        []byte
	id        ledger.Hash
	ackedBy   *operator // who gave the last word; nil: nobody
	killCount int       // of that orchestrator: how often it had been killed before
	height    uint64    // of the block, if it was told
}

// traffic is clients that pay each other through all orchestrators until they are told to end.
type traffic struct {
	fed  *federation
	stop chan struct{}
	work sync.WaitGroup

	mu         sync.Mutex
	sent       []*payment // guarded by mu; each is complete when it is added
	nextSender int        // guarded by mu: whose purse is next
}

// traffic begins: one sender an operator, each with a pause between two payments. Every eighth waits for its block.
func (f *federation) startTraffic(pause time.Duration, by ...*operator) *traffic {
	tr := &traffic{fed: f, stop: make(chan struct{})}
	for i := range by {
		tr.work.Go(func() { tr.send(by, i, pause) })
	}
	f.Cleanup(tr.stopSending)
	return tr
}

// end may be called twice.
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
			for i := range by { // whoever answers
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
				return // nobody has given a word
			default:
			}
			wait := uint32(0)
			if n%8 == 0 {
				wait = 1000
			}
			if p.submit(by[i%len(by)], wait) != nil { // the next one is asked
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

// newPayment completes a transaction.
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

// offer hands the payment to an orchestrator and notes its word.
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

// promised reports whether the payment has to be in a block in the end.
func (p *payment) guaranteed() bool { return p.height > 0 || p.ackedBy.killCount() == p.killCount }

// settle ends the traffic and holds the chain against every word that was given: nothing that was acknowledged is lost,
// nothing is carried out twice. Clients whose orchestrator died say it again.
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
			time.Sleep(200 * time.Millisecond) // reading all blocks costs the orchestrator something
		}
		return missing == 0 || f.Context().Err() != nil
	})
	duplicates := 0
	for _, p := range tr.sent {
		if r.included[p.id] > 1 {
			duplicates++
		}
		if n := r.executed[p.id]; n != 1 {
			f.Errorf("payment %x was carried out %d times", p.id, n)
		}
		if p.height > 0 && p.height != r.height[p.id] {
			f.Errorf("payment %x: block %d was told, it is in block %d", p.id, p.height, r.height[p.id])
		}
	}
	if r.equivocations != f.byzantineCount {
		f.Errorf("%d were convicted of equivocation, of %d villains", r.equivocations, f.byzantineCount)
	}
	f.Logf("%d payments, each carried out once; of %d the block was told at once; %d lost their orchestrator and were repeated, %d of them needed it; %d are in a second block, where they do nothing; refused %v",
		len(tr.sent), withHeight, orphans, lost, duplicates, r.refused)
}
