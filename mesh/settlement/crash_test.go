package settlement

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

var errKill = errors.New("the process is killed here")

// TestCrashPoints simulates a crash at each step of a payment.
func TestCrashPoints(t *testing.T) {
	for name, until := range map[string]func(*scene){
		"before anything":                        func(*scene) {},
		"after applying the log":                 func(sc *scene) { sc.applyLog(99) },
		"log partly applied":                     func(sc *scene) { sc.applyLog(4) },
		"sealed, not stored":                     func(sc *scene) { sc.applyLog(99); sc.storage.before = errKill; sc.sendOnce() },
		"sealed, stored, write reported failure": func(sc *scene) { sc.applyLog(99); sc.storage.after = errKill; sc.sendOnce() },
		"stored, not signed":                     func(sc *scene) { sc.applyLog(99); sc.chain.deny = errKill; sc.sendOnce() },
		"submitted, lost":                        func(sc *scene) { sc.applyLog(99); sc.sendOnce(); sc.chain.pool = nil },
		"submitted":                              func(sc *scene) { sc.applyLog(99); sc.sendOnce() },
		"submitted, response lost":               func(sc *scene) { sc.applyLog(99); loseSubmitResponse(sc); sc.sendOnce(); sc.chain.deny = nil },
		"in a block, not applied":                func(sc *scene) { sc.applyLog(99); sc.sendOnce(); sc.chain.block() },
		"in a block, applied, not stored":        func(sc *scene) { sc.applyLog(99); sc.step() },
		"applied and stored":                     func(sc *scene) { sc.applyLog(99); sc.step(); must(sc.t, sc.s.Close()) },
	} {
		for _, ahead := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", ahead ", ahead), func(t *testing.T) {
				sc := newScene(t, 10_000_000, func(c *Config) { c.Ahead = ahead }, nil)
				sc.job("a", quorum, 2, 0)
				sc.job("b", referee, 4, 1)
				until(sc)
				checkStoredBeforeSigned(sc)
				sc.storage.before, sc.storage.after, sc.chain.deny = nil, nil, nil
				sc.start()
				sc.finish()
				sc.expectPayments(1)
				if n := sc.chain.slashed[paymentKey(pub(0), "b")]; n != 1 {
					t.Errorf("slashed %d times", n)
				}
				if st := sc.s.Status(); st.Refused != 0 || st.Paid != 2 || sc.chain.State().Supply().Escrows != 0 {
					t.Errorf("%+v, locked %d", st, sc.chain.State().Supply().Escrows)
				}
			})
		}
	}
}

// loseSubmitResponse makes the next Submit accept the transaction but return an error.
func loseSubmitResponse(sc *scene) {
	sc.chain.onSubmit = func(tx []byte) error {
		c, err := ledger.Check(chainID, tx)
		must(sc.t, err)
		sc.chain.pool = append(sc.chain.pool, c)
		sc.chain.onSubmit = nil
		return errKill
	}
}

// checkStoredBeforeSigned fails the test if a submitted transaction is missing from the state file.
func checkStoredBeforeSigned(sc *scene) {
	sc.t.Helper()
	if st := sc.s.Status(); len(sc.s.inFlight) != st.Sent {
		sc.t.Fatalf("%d transactions are in flight, but the settler has %d", len(sc.s.inFlight), st.Sent)
	}
	for _, c := range sc.chain.pool {
		id := c.ID()
		s, err := open(context.Background(), sc.conf, sc.storage, sc.now, nil)
		must(sc.t, err)
		if s.findInFlight(id[:]) < 0 {
			sc.t.Fatalf("a transaction was signed before it was stored")
		}
	}
}

// TestExactlyOnce checks that each verified job is paid exactly once under any order of facts,
// sends, disk and node failures, lost transactions and responses, pruned blocks and crashes.
func TestExactlyOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sc := newScene(t, rapid.SampledFrom([]uint64{10_000, 10_000_000}).Draw(t, "money"), func(c *Config) {
			c.Ahead = rapid.Bool().Draw(t, "ahead")
			c.Referee = func(context.Context, string) ([32]byte, error) { return checksum(honest), nil }
		}, nil)
		expectSlash := map[string]bool{}
		for n := range rapid.IntRange(1, 8).Draw(t, "jobs") {
			id := fmt.Sprint("j", n)
			good, bad := rapid.IntRange(2, 4).Draw(t, "good"), rapid.IntRange(0, 1).Draw(t, "bad")
			sc.job(id, quorum, good, bad)
			expectSlash[id] = bad > 0 && good > 2
		}
		for range rapid.IntRange(0, 40).Draw(t, "steps") {
			switch rapid.IntRange(0, 11).Draw(t, "step") {
			case 0, 1, 2:
				sc.applyLog(rapid.IntRange(1, 12).Draw(t, "facts"))
			case 3, 4:
				sc.sendOnce()
			case 5, 6:
				sc.chain.block()
				sc.follow()
			case 7: // The disk or the node fails.
				switch rapid.IntRange(0, 3).Draw(t, "what") {
				case 0:
					sc.storage.before = errKill
				case 1:
					sc.storage.after = errKill
				case 2:
					sc.chain.deny = errKill
				case 3:
					loseSubmitResponse(sc)
				}
				sc.sendOnce()
				sc.storage.before, sc.storage.after, sc.chain.deny, sc.chain.onSubmit = nil, nil, nil, nil
			case 8:
				sc.chain.pool = nil
			case 9:
				sc.start()
			case 10: // A snapshot is installed, so the receipts of these blocks are never seen.
				sc.chain.block()
				sc.chain.low = sc.chain.State().Height()
				sc.chain.blocks[sc.chain.low-1].Receipts = nil
			case 11:
				sc.s.askReferee(context.Background(), map[string]int{})
			}
			checkStoredBeforeSigned(sc)
		}
		sc.fund(0, 100_000_000)
		sc.chain.block()
		sc.finish()
		for sc.s.askReferee(context.Background(), map[string]int{}) != nothingPending {
		}
		sc.finish()
		sc.expectPayments(1)
		for id, lied := range expectSlash {
			want := 0
			if lied {
				want = 1
			}
			if n := sc.chain.slashed[paymentKey(pub(0), id)]; n != want {
				t.Fatalf("job %s: slashed %d times, want %d", id, n, want)
			}
		}
		for range 5 {
			sc.chain.block()
		}
		if st := sc.s.Status(); st.Refused != 0 || sc.chain.State().Supply().Escrows != 0 {
			t.Fatalf("%+v, %+v, locked %d", st, st.LastRefusal, sc.chain.State().Supply().Escrows)
		}
	})
}

// TestLostStateAndChainDoNotPayTwice loses both the state file and the local chain. Old jobs must
// not be paid again while the chain is syncing and still looks young.
func TestLostStateAndChainDoNotPayTwice(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	few := func(p *ledgerv1.Params) { p.EvidenceBlocks, p.UnbondingBlocks, p.CorrelationBlocks = 30, 60, 30 }
	sc := newScene(t, 10_000_000, nil, few)
	old := newScene(t, 10_000_000, nil, few) // the peers' copy of the chain, on which the job was paid
	old.log, old.conf.Log = sc.log, sc.log
	old.clock = old.clock.Add(-10 * time.Minute)
	sc.job("j", quorum, 2, 0)
	old.finish()
	for range 40 {
		old.chain.block()
	}
	sc.storage.file, sc.clock = nil, time.Now().Add(time.Second)
	sc.start()
	applied := make(chan error, 1)
	go func() { applied <- sc.apply(99) }()
	for !sc.s.Status().Stale {
		time.Sleep(time.Millisecond)
	}
	sc.chain.mu.Lock()
	sc.chain.state, sc.chain.blocks = old.chain.state, old.chain.blocks // The sync completes.
	sc.chain.mu.Unlock()
	select {
	case err := <-applied:
		t.Fatalf("Apply returned before the chain had a recent block: %v", err)
	case <-time.After(2 * freshPollInterval):
	}
	sc.chain.block() // This stands for an anchor or any other new block.
	must(t, <-applied)
	if err := sc.tryFollow(); err != nil {
		t.Fatal(err)
	}
	if st := sc.s.Status(); st.Passed != 6 || st.Waiting != 0 || st.Stale || st.Behind != 0 {
		t.Errorf("%+v", st)
	}
}

// TestDamagedFileIsRejected truncates the file at each byte and flips a bit in each byte. Open must
// reject the file and never start with empty state.
func TestDamagedFileIsRejected(t *testing.T) {
	sc := newScene(t, 10_000_000, nil, nil)
	sc.job("j", quorum, 2, 0)
	sc.applyLog(99)
	sc.sendOnce()
	whole := bytes.Clone(sc.storage.file)
	for i := range whole {
		for _, bad := range [][]byte{whole[:i], append(append(bytes.Clone(whole[:i]), whole[i]^0x10), whole[i+1:]...)} {
			sc.storage.file = bytes.Clone(bad)
			if sc.storage.file == nil {
				sc.storage.file = []byte{}
			}
			if _, err := open(t.Context(), sc.conf, sc.storage, sc.now, nil); !errors.Is(err, ErrDamaged) {
				t.Fatalf("at byte %d of %d: %v", i, len(whole), err)
			}
			if bytes.Equal(sc.storage.file, whole) {
				t.Fatal("the damaged file was overwritten")
			}
		}
	}
}

func TestForeignFileIsRejected(t *testing.T) {
	sc := newScene(t, 10_000_000, nil, nil)
	sc.job("j", quorum, 2, 0)
	sc.applyLog(99)
	sc.sendOnce()
	for name, corrupt := range map[string]func(*scene){
		"key":         func(o *scene) { o.conf.Key = keys[1] },
		"chain":       func(o *scene) { o.chain = newFakeChain(t, genesis(t, 5, nil), o.now); o.conf.Ledger = o.chain },
		"kind of log": func(o *scene) { o.conf.Log = invalidPositions{} },
		"log":         func(o *scene) { o.conf.Log = newScene(t, 5, nil, nil).log },
	} {
		other := *sc
		corrupt(&other)
		if _, err := open(t.Context(), other.conf, sc.storage, sc.now, nil); !errors.Is(err, ErrForeign) {
			t.Errorf("another %s: %v", name, err)
		}
	}
	shorter := newScene(t, 5, nil, nil)
	shorter.job("k", quorum, 2, 0)
	sc.conf.Log = shorter.log
	if _, err := open(t.Context(), sc.conf, sc.storage, sc.now, nil); !errors.Is(err, ErrForeign) {
		t.Errorf("another log of the same length: %v", err)
	}
}

func TestDisk(t *testing.T) {
	dir := t.TempDir()
	d := diskStorage{filepath.Join(dir, "book")}
	if _, err := d.read(); !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	must(t, os.WriteFile(d.path+".new", []byte("left by a crash, and longer than the state"), 0o600))
	for _, b := range []string{"first", "second one", "3"} {
		must(t, d.write([]byte(b)))
		if got, err := d.read(); err != nil || string(got) != b {
			t.Fatalf("%q, %v", got, err)
		}
	}
	if all, _ := os.ReadDir(dir); len(all) != 1 {
		t.Errorf("left over: %v", all)
	}
	must(t, os.Mkdir(d.path+".new", 0o700))
	if err := d.write([]byte("4")); err == nil {
		t.Fatal("write succeeded although the temporary path is a directory")
	}
	if got, err := d.read(); err != nil || string(got) != "3" {
		t.Fatalf("%q, %v", got, err)
	}
}

func FuzzFile(f *testing.F) {
	sc := newScene(f, 10_000_000, func(c *Config) { c.Ahead = true }, func(p *ledgerv1.Params) { p.SlashOnQuorum = true })
	sc.job("j", quorum, 4, 1)
	sc.applyLog(10)
	sc.sendOnce()
	t, state, err := decodeFile(sc.storage.file)
	must(f, err)
	f.Add(state)
	f.Fuzz(func(ft *testing.T, b []byte) {
		decodeFile(b)
		sc.storage.file = t.encode(b)
		s, err := open(ft.Context(), sc.conf, sc.storage, sc.now, nil)
		if err != nil {
			if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrForgotten) {
				ft.Fatal(err)
			}
			return
		}
		s.sendOnce(ft.Context())
		s.Status()
	})
}

// invalidPositions is a log in which every position lies inside a record.
type invalidPositions struct{}

func (invalidPositions) ReadAll(context.Context, events.Position, events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) { yield(events.Record{}, events.ErrInvalid) }
}
