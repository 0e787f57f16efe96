package settlement

import "testing"

// finishOnIdleChain runs until no operation is pending. Like the real chain, and unlike finish, it
// commits no empty blocks, so a transaction that waits in vain for its receipt never expires.
func (sc *scene) finishOnIdleChain() {
	sc.t.Helper()
	for range 30 {
		sc.sendOnce()
		if len(sc.chain.pool) > 0 {
			sc.chain.block()
		}
		sc.follow()
		if st := sc.s.Status(); st.Waiting+st.Sent == 0 {
			return
		}
	}
	sc.t.Fatalf("operations are still pending: %+v", sc.s.Status())
}

// A restarted process fetches the checkpoint that its state file already has in a transaction.
func TestRestartDoesNotAnchorCheckpointTwice(t *testing.T) {
	sc := newScene(t, 10_000_000, func(c *Config) {
		c.Checkpoint = func() ([]byte, error) { return head(keys[0], 5, 1), nil }
		c.Hold = func(uint64, [32]byte) error { return nil }
	}, nil)
	sc.sendOnce()
	sc.chain.pool, sc.chain.submits = nil, 0
	sc.start()
	sc.finishOnIdleChain()
	if st := sc.s.Status(); st.Anchored != 5 || st.Refused != 0 || sc.chain.submits != 1 {
		t.Errorf("after %d submissions, want 1: %+v", sc.chain.submits, st)
	}
}

// Without its state file, settlement builds the same transaction again, after the block with its
// only receipt.
func TestRebuiltTransactionDoesNotWaitForPastReceipt(t *testing.T) {
	sc := newScene(t, 10_000_000, nil, nil)
	sc.job("j", quorum, 2, 0)
	sc.applyLog(99)
	sc.finishOnIdleChain()
	sc.storage.file = nil
	sc.start()
	sc.applyLog(99)
	sc.finishOnIdleChain()
	sc.expectPayments(1)
	if st := sc.s.Status(); st.Paid != 1 || st.Refused != 0 {
		t.Errorf("%+v", st)
	}
}

// A restored orchestrator has no state file, and reads its log again.
func TestPaidJobsAreNotSubmittedAgain(t *testing.T) {
	sc := newScene(t, 10_000_000, nil, nil)
	for _, id := range []string{"a", "b", "c"} {
		sc.job(id, quorum, 2, 0)
	}
	sc.finish()
	sc.job("new", quorum, 2, 0)
	sc.storage.file = nil
	sc.chain.submits = 0
	sc.start()
	sc.applyLog(99)
	sc.finishOnIdleChain()
	sc.expectPayments(1)
	if st := sc.s.Status(); st.Paid != 4 || sc.chain.submits != 1 {
		t.Errorf("after %d submissions, want 1: %+v", sc.chain.submits, st)
	}
}
