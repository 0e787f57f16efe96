package gateway

import (
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/crew"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
)

func TestSessionThatEndsBeforeSigningKeepsItsResults(t *testing.T) {
	g := &Gateway{pool: crew.New(1), cfg: Config{ReceiptInterval: time.Hour}}
	q := &receiptQueue{workerConn: &workerConn{gw: g}, started: true}
	q.add(proof.Recorded{Job: "job"})

	q.mu.Lock()
	q.flushLocked()
	q.stopped = true
	q.mu.Unlock()
	g.pool.Close()

	if batches := q.take(); len(batches) != 1 || batches[0].n != 1 {
		t.Errorf("got the batches %v, want one with the result", batches)
	}
}
