package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	cmt "github.com/cometbft/cometbft/consensus"
	"github.com/cometbft/cometbft/types"

	"github.com/shardy-network/orchestrator/events/soaktest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// The players of a network of four. The first leads.
const (
	playerA = iota
	playerB
	playerC
	playerD
)

func isBlock(f frame) bool {
	_, ok := messageIn(f).(*cmt.BlockPartMessage)
	return ok || f.kind == frameDecision
}

// isFinal reports whether a frame can tell its receiver of a decision or a certificate.
func isFinal(f frame) bool { return f.kind == frameVote || f.kind == frameDecision || f.kind == 0 }

func (s *stage) decisions() int {
	found, err := filepath.Glob(filepath.Join(s.dir, "*", "votes", "h*", "decision"))
	s.must(err)
	return len(found)
}

// checkFirstBlock checks that the running players have begun their chains with tx.
func (s *stage) checkFirstBlock(tx []byte) {
	s.t.Helper()
	for _, i := range s.running() {
		b, err := s.players[i].ledger.Block(1)
		s.must(err)
		if !slices.EqualFunc(b.Block.Transactions, [][]byte{tx}, bytes.Equal) {
			s.t.Errorf("player %d has replaced the first block with %q", i, b.Block.Transactions)
		}
	}
}

// TestOnlyTheLeaderLearnsOfTheDecision has the leader decide alone and then crash. Whatever happens
// to the others next, they must arrive at the same block.
func TestOnlyTheLeaderLearnsOfTheDecision(t *testing.T) {
	for name, next := range map[string]func(*stage){
		"nothing": func(*stage) {},
		"the others restart": func(s *stage) {
			s.crash(playerB, playerC, playerD)
			s.boot(playerA)
		},
		"the next leaders are cut off in turn": func(s *stage) {
			for _, cut := range []int{playerB, playerC, playerD} {
				s.only(func(from, to int, _ frame) bool { return from != cut && to != cut })
				s.submit()
				time.Sleep(2 * beat)
			}
		},
		"frames arrive after their timeouts": func(s *stage) {
			s.locked(func() { s.delay = beat })
			s.only(nil)
			s.submit()
			time.Sleep(3 * beat)
			s.locked(func() { s.delay = 0 })
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			play(t, 4, func(s *stage) {
				s.boot()
				// D misses the block, and B and C get one precommit less than they need.
				s.only(func(from, to int, f frame) bool {
					fromA := isPrecommit(f) && int(voteIn(f).ValidatorIndex) == s.indexOf(s.players[playerA])
					return !isFinal(f) && !(to == playerD && isBlock(f)) && !fromA
				})
				tx := s.submit()
				if !s.within(beat/4, func() bool { return s.decisions() == 1 }) {
					s.t.Fatalf("%d validators have decided, want 1", s.decisions())
				}
				s.crash(playerA)
				next(s)
				s.only(nil)
				s.judge()
				s.checkFirstBlock(tx)
				s.boot()
				s.judge()
			})
		})
	}
}

// TestAllCrashBeforeTheCertificate crashes every validator when some have decided, and restarts three.
func TestAllCrashBeforeTheCertificate(t *testing.T) {
	for deciders := range 5 {
		t.Run(fmt.Sprint(deciders, " deciders"), func(t *testing.T) {
			t.Parallel()
			play(t, 4, func(s *stage) {
				s.boot()
				s.only(func(_, to int, f frame) bool { return !isFinal(f) && (to < deciders || !isPrecommit(f)) })
				tx := s.submit()
				time.Sleep(beat)
				s.crash(s.running()...)
				if n := s.decisions(); n != deciders {
					s.t.Fatalf("%d validators have decided", n)
				}
				s.only(nil)
				s.boot(deciders % 3)
				s.judge()
				s.checkFirstBlock(tx)
			})
		})
	}
}

// TestLeaderCutOffAndAnotherCrashed has a leader propose while nobody receives it. A second validator
// crashes during the next round, so the leader is needed for the quorum.
func TestLeaderCutOffAndAnotherCrashed(t *testing.T) {
	t.Parallel()
	play(t, 4, func(s *stage) {
		s.boot()
		s.only(func(from, to int, f frame) bool {
			return from != playerA && to != playerA && !(isPrecommit(f) && voteIn(f).Round > 0)
		})
		s.submit()
		time.Sleep(2 * beat)
		s.crash(playerB)
		s.only(nil)
		s.judge()
	})
}

// TestDividingLeader has the leader propose one block to two validators and another to the third,
// and then fall silent.
func TestDividingLeader(t *testing.T) {
	t.Parallel()
	play(t, 4, func(s *stage) {
		twin := s.addTwin(playerA)
		s.only(func(from, to int, f frame) bool {
			wrongPeer := func(a, b int) bool { return a == playerA && b == playerD || a == twin && b != playerD }
			return !wrongPeer(from, to) && !wrongPeer(to, from) && !(s.players[from].faulty && isPrecommit(f))
		})
		s.boot()
		s.submit()
		time.Sleep(beat / 4)
		s.crash(playerA, twin)
		s.judge()
		s.locked(func() {
			if len(s.evidence) == 0 {
				s.t.Error("nobody has reported the leader's two prevotes")
			}
		})
	})
}

// TestPrecommitsWithoutTheBlock lets only one validator see a quorum of precommits, for a block that
// it lacks. The others move to the next round, in which they need that validator.
func TestPrecommitsWithoutTheBlock(t *testing.T) {
	for _, waiter := range []int{playerB, playerC, playerD} {
		t.Run(fmt.Sprint("player ", waiter), func(t *testing.T) {
			t.Parallel()
			play(t, 4, func(s *stage) {
				s.boot()
				hidden := func(f frame) bool {
					return isPrecommit(f) && int(voteIn(f).ValidatorIndex) == s.indexOf(s.players[playerA])
				}
				// The waiter times out and precommits nothing, which ends round 0 for the others.
				s.only(func(from, to int, f frame) bool {
					v := voteIn(f)
					return !(to == waiter && (isBlock(f) || v != nil && v.Round > 0)) && !hidden(f) && !(to == playerA && isPrecommit(f)) &&
						!(to == waiter && isPrecommit(f))
				})
				tx := s.submit()
				time.Sleep(beat)
				s.only(func(from, to int, f frame) bool {
					return to == waiter && !isBlock(f) || from == waiter && to == playerA
				})
				time.Sleep(beat)
				s.crash(playerA)
				s.only(nil)
				s.judge()
				s.checkFirstBlock(tx)
			})
		})
	}
}

// TestSlowLinks checks the time for a block if every frame takes 200 ms, and that the validators also
// agree if frames take much longer than the first round's timeouts.
func TestSlowLinks(t *testing.T) {
	t.Parallel()
	play(t, 4, func(s *stage) {
		const delay, blocks = 200 * time.Millisecond, 20
		s.locked(func() { s.delay = delay })
		s.boot()
		began := time.Now()
		for range blocks {
			s.await(s.submit())
		}
		// The greeting, the proposal, two steps of the round and the Vote each cross a link once.
		if each := time.Since(began) / blocks; each > 6*delay {
			s.t.Errorf("a block takes %s", each)
		}
		s.locked(func() { s.delay = beat })
		s.judge()
	})
}

// TestDownValidatorDelaysOneBlockPerTerm checks that the lead stays with a validator that is running.
func TestDownValidatorDelaysOneBlockPerTerm(t *testing.T) {
	t.Parallel()
	play(t, 4, func(s *stage) {
		s.boot(playerA)
		var slow []uint64
		for height := uint64(1); height < termBlocks; height++ {
			began := time.Now()
			s.await(s.submit())
			if time.Since(began) > beat/3 {
				slow = append(slow, height)
			}
		}
		if !slices.Equal(slow, []uint64{1}) {
			s.t.Errorf("the blocks %v waited for a timeout, want only the first", slow)
		}
	})
}

// TestTransactionOfOneFollower checks that a transaction which only one follower has is committed,
// even if the leader refuses it.
func TestTransactionOfOneFollower(t *testing.T) {
	t.Parallel()
	play(t, 4, func(s *stage) {
		s.boot()
		for range 300 {
			s.submit(playerC)
		}
		s.await(s.submit(playerC))
		s.await(toyTx(150))
		if h := s.players[playerC].ledger.Height(); h > 4 {
			s.t.Errorf("the backlog took %d blocks", h)
		}
		s.only(func(_, to int, f frame) bool { return to != playerA || f.kind != frameTxs })
		unwanted := s.submit(playerC)
		for range termBlocks + 2 {
			s.await(s.submit())
		}
		if !s.committed(unwanted) {
			s.t.Error("the leader has left a transaction out for more than its term")
		}
	})
}

// TestIdleLedgerStaysIdle checks that a validator whose transactions the others do not receive cannot
// make them run rounds or commit empty blocks.
func TestIdleLedgerStaysIdle(t *testing.T) {
	t.Parallel()
	play(t, 4, func(s *stage) {
		s.boot()
		s.only(func(from, _ int, f frame) bool {
			if from != playerA && f.kind != frameIdle && f.kind != 0 {
				s.t.Errorf("player %d sends a frame of kind %d", from, f.kind)
			}
			return f.kind != frameTxs
		})
		s.submit(playerA)
		time.Sleep(3 * beat)
		s.only(nil)
		s.judge()
	})
}

func (s *stage) addOldVoteLogs() {
	for _, p := range s.players {
		s.must(os.MkdirAll(voteLogDir(p.dir), 0o700))
		s.must(os.WriteFile(filepath.Join(voteLogDir(p.dir), "0000000000000001.wal"), nil, 0o600))
	}
}

func TestUpgradeWithoutALostValidator(t *testing.T) {
	t.Parallel()
	play(t, 4, func(s *stage) {
		s.addOldVoteLogs()
		s.skipWait = true
		s.boot(playerD)
		s.judge()
	})
}

// TestUpgradeAwaitsEveryValidator checks that validators with the vote log of an earlier release do
// not vote until all are present, say whom they await, and do not wait again after that.
func TestUpgradeAwaitsEveryValidator(t *testing.T) {
	t.Parallel()
	play(t, 4, func(s *stage) {
		s.addOldVoteLogs()
		s.boot(playerD)
		tx := s.submit()
		if s.within(3*beat, func() bool { return s.committed(tx) }) {
			s.t.Fatal("three validators have not waited for the fourth")
		}
		for _, i := range s.running() {
			if got := s.players[i].engine.Awaited(); !slices.Equal(got, []Key{s.players[playerD].key}) {
				s.t.Errorf("player %d awaits %v", i, got)
			}
		}
		s.crash(s.running()...) // The transaction is lost, so the ledger is idle when all meet.
		s.boot()
		time.Sleep(beat)
		s.crash(s.running()...)
		s.boot(playerB)
		s.judge()
	})
}

// TestDamagedWALCountsAsLost checks that a validator whose WAL lacks something on which its last
// signature depended stays out of that height, and votes again at the next one.
func TestDamagedWALCountsAsLost(t *testing.T) {
	for name, damage := range map[string]func(wal []byte) []byte{
		"a changed byte": func(wal []byte) []byte { wal[len(wal)/4]++; return wal },
		"a lost half":    func(wal []byte) []byte { return wal[:len(wal)/4] },
		"emptied":        func([]byte) []byte { return nil },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			play(t, 4, func(s *stage) {
				s.boot()
				s.only(func(_, _ int, f frame) bool { return !isPrecommit(f) })
				s.submit()
				time.Sleep(beat)
				p := s.players[playerB]
				s.stop(playerB)
				name := filepath.Join(voteLogDir(p.dir), "h1", walHead)
				wal, err := os.ReadFile(name)
				s.must(err)
				s.must(os.WriteFile(name, damage(wal), 0o600))
				p.faulty = true   // Its instance is expected to fail.
				s.freshLog = true // An assurance from before the damage must not matter.
				s.boot()
				s.submit()
				time.Sleep(2 * beat)
				if role := p.engine.Status().Role; role != Observer {
					s.t.Errorf("the validator is %s", role)
				}
				s.only(nil)
				s.judge()
				s.crash(playerC)
				s.judge()
			})
		})
	}
}

// TestCrashAfterWALRotation checks that validators keep their locks and votes if they crash just after
// CometBFT has renamed the head of the WAL.
func TestCrashAfterWALRotation(t *testing.T) {
	t.Parallel()
	play(t, 4, func(s *stage) {
		s.boot()
		s.only(func(_, _ int, f frame) bool { return !isPrecommit(f) })
		tx := s.submit()
		time.Sleep(beat)
		s.stop(s.running()...)
		for _, p := range s.players {
			head := filepath.Join(voteLogDir(p.dir), "h1", walHead)
			s.must(os.Rename(head, head+".000"))
		}
		s.only(nil)
		s.boot(playerA)
		s.judge()
		s.checkFirstBlock(tx)
	})
}

// TestRestartAfterAPrevoteThatTheWALLacks has a validator reject a block, crash before its prevote is in
// the WAL, and accept the block during the replay, as when its clock has caught up meanwhile.
func TestRestartAfterAPrevoteThatTheWALLacks(t *testing.T) {
	t.Parallel()
	play(t, 4, func(s *stage) {
		p := s.players[playerB]
		p.wrap = func(t *toy) Application { return panicking{t} }
		s.boot(playerD)
		s.only(func(_, _ int, f frame) bool { return voteIn(f) == nil })
		s.submit()
		time.Sleep(beat)
		s.stop(playerB)
		raw, err := os.ReadFile(signedFile(p.dir))
		s.must(err)
		last, _, err := decodeSigned(raw)
		s.must(err)
		s.must(os.Truncate(filepath.Join(voteLogDir(p.dir), "h1", walHead), last.WALBytes))
		p.wrap = nil
		s.only(nil)
		s.boot(playerD)
		s.judge()
	})
}

// panicking panics instead of verifying a block, which must count as a rejection.
type panicking struct{ *toy }

func (panicking) Verify(Place, *ledgerv1.Block) error { panic("cannot verify") }

// TestLockSurvivesACrashAfterConflictingPrevotes has D lock a block with the help of the leader's
// second prevote, which CometBFT counts only after a peer's claim of a majority. The WAL does not record
// claims. D must still be locked after a restart.
func TestLockSurvivesACrashAfterConflictingPrevotes(t *testing.T) {
	t.Parallel()
	play(t, 4, func(s *stage) {
		twin := s.addTwin(playerA)
		signedBy := func(f frame, i int) bool {
			return voteIn(f) != nil && int(voteIn(f).ValidatorIndex) == s.indexOf(s.players[i])
		}
		var locked, prevoted *types.Vote
		watch := func(f frame) {
			switch {
			case signedBy(f, playerD) && isPrecommit(f) && voteIn(f).Round == 0:
				locked = voteIn(f)
			case signedBy(f, playerD) && !isPrecommit(f) && voteIn(f).Round == 1:
				prevoted = voteIn(f)
			}
		}
		s.only(func(from, to int, f frame) bool {
			watch(f)
			wrongPeer := func(a, b int) bool { return a == playerA && b == playerD || a == twin && b != playerD }
			return !wrongPeer(from, to) && !wrongPeer(to, from) && !isPrecommit(f) && !(to == playerC && signedBy(f, playerA))
		})
		s.boot()
		s.submit(playerA, twin, playerD)
		time.Sleep(beat / 2)
		s.crash(playerA, twin, playerD)
		// Round 0 fails, and round 1 has no proposal, so only a lock makes D prevote for a block.
		s.only(func(_, to int, f frame) bool {
			watch(f)
			return !isBlock(f) && !signedBy(f, playerA)
		})
		s.boot(playerA, twin)
		s.submit()
		time.Sleep(2 * beat)
		s.locked(func() {
			if locked == nil || locked.BlockID.IsZero() || prevoted == nil || !prevoted.BlockID.Equals(locked.BlockID) {
				s.t.Errorf("D precommitted %v, and then prevoted %v", locked, prevoted)
			}
		})
		s.only(nil)
		s.judge()
	})
}

// revoking refuses one transaction once the chain has a block.
type revoking struct {
	*toy
	tx []byte
}

func (a revoking) Check(tx []byte) error {
	if a.Height() > 0 && bytes.Equal(tx, a.tx) {
		return errors.New("revoked")
	}
	return a.toy.Check(tx)
}

// TestRevokedTransactionIsDropped checks that a pending transaction which a block has made invalid
// keeps no validator in the rounds.
func TestRevokedTransactionIsDropped(t *testing.T) {
	t.Parallel()
	play(t, 4, func(s *stage) {
		for _, p := range s.players {
			p.wrap = func(t *toy) Application { return revoking{toy: t, tx: toyTx(1)} }
		}
		s.boot()
		s.only(func(_, _ int, f frame) bool { return f.kind != frameTxs })
		s.submit(playerB, playerC)
		s.await(s.submit())
		time.Sleep(beat)
		for _, p := range s.players {
			if _, err := os.Stat(filepath.Join(voteLogDir(p.dir), "h2")); err == nil || p.engine.Status().Pending > 0 {
				s.t.Errorf("player %d has begun another block", p.number)
			}
		}
		s.judge()
	})
}

// TestOnlyARemovedValidatorHasTheCertificate loses the last Vote for the block that removes its signer.
// That validator then exchanges no more frames.
func TestOnlyARemovedValidatorHasTheCertificate(t *testing.T) {
	t.Parallel()
	play(t, 5, func(s *stage) {
		const absent = 4
		s.boot(absent)
		removed := s.players[playerA]
		s.only(func(from, to int, f frame) bool {
			return f.kind == 0 || from != playerA && to != playerA || removed.ledger.Height() == 0 && !(from == playerA && f.kind == frameVote)
		})
		tx := validatorsTx(testSet(2, s.players[playerB].seed, s.players[playerC].seed, s.players[playerD].seed, s.players[absent].seed))
		s.must(removed.engine.Submit(t.Context(), tx))
		s.await(tx)
		s.locked(func() { removed.faulty = true }) // Its instance has ended.
	})
}

type rejecting struct{ *toy }

func (rejecting) Verify(Place, *ledgerv1.Block) error { return errors.New("rejected") }

// TestReturnAfterManyRounds has the rounds fail for five minutes while one validator is down and another
// rejects every block. The first must catch up with the rounds in a small part of that time.
func TestReturnAfterManyRounds(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	play(t, 4, func(s *stage) {
		s.players[playerA].faulty = true
		s.players[playerA].wrap = func(t *toy) Application { return rejecting{t} }
		s.boot(playerD)
		tx := s.submit()
		time.Sleep(5 * time.Minute)
		s.stop(playerA)
		s.boot(playerA)
		if !s.within(time.Minute, func() bool { return s.committed(tx) }) {
			t.Error("the transaction is not committed within a minute")
		}
	})
}
