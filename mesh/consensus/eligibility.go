package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// History is what is known about a key's earlier votes apart from its vote log, which may be lost or outdated.
type History struct {
	// Voted reports that the key has voted on a chain with this ID, which had then reached at least Height.
	Voted  bool
	Height uint64
	// Fetched is the number of blocks that the Application has stored since the process started.
	Fetched uint64
	// Record, if not nil, MUST durably set Voted for later processes. It is called before the key signs.
	Record func() error
}

// signatureSearch is the number of recent certificates in which a validator looks for its own signature. A
// certificate may omit the slowest validators, so the last one is not enough.
const signatureSearch = 256

// A restored key may still run elsewhere, as in a drill, and one certificate may omit that process. It therefore
// watches watchedBlocks new blocks for its own signature. If transactions wait for neededHeartbeats without a block
// after the first of them, the ledger needs its vote, and it stops watching.
const (
	watchedBlocks    = 8
	neededHeartbeats = 10
)

// ObjectionNewcomer is the Status.Objection of a validator that shows no sign of earlier votes, but could have
// voted. The caller SHOULD submit a transaction: if another validator failed first, there might be no quorum.
const ObjectionNewcomer = "it has no vote log; it votes after the others have made a block, which any transaction causes. " +
	"If they are too few for that and this key has never voted, add --mesh-fresh-log once"

// standing holds the facts that decide whether a validator may vote.
type standing struct {
	sole     bool   // it is the only validator
	hasLog   bool   // its vote log exists, and no certificate shows that it is outdated
	fresh    bool   // Config.FreshLog
	voted    bool   // a record, a restore or a discarded vote log shows that the key may have voted
	twin     bool   // another process signs with the key
	height   uint64 // of the chain
	target   uint64 // the height that peers have reached
	recorded uint64 // History.Height
	own      uint64 // the height of the chain on disk when the process started
	signed   uint64 // the last recent block whose certificate has the key's signature, or 0

	inOffice bool // the current validator set has certified a block
	newHead  bool // the last block was proposed after the votes were lost
	watching bool // the key was restored, and has not seen watchedBlocks new blocks yet
	needed   bool // transactions have waited for neededHeartbeats at this height
}

// objection returns the reason why the validator must not vote, with its remedy, or "".
//
// A validator without its vote log could contradict its last votes. Those were for at most the block after the last
// one that it saw, so it is safe to vote after a block that it cannot have seen. A sole validator cannot wait for such a
// block, and only its operator can know that no later block exists.
func (s standing) objection() string {
	switch {
	case s.twin:
		return "another process signs new blocks with this key; stop one of the two, and restart the other"
	case s.height < s.recorded:
		return fmt.Sprintf("this key has voted up to block %d, but the chain here ends at block %d; name a peer that has "+
			"the blocks with --mesh-bootstrap, or see shardy genesis continue. A new ledger needs a new name, because "+
			"voted.json records votes by the chain's name", s.recorded, s.height)
	case s.hasLog:
		return ""
	case s.height < s.target:
		return fmt.Sprintf("it has no vote log, and has not reached its peers' block %d yet", s.target)
	case s.newHead && s.watching && !s.needed && !s.fresh:
		return fmt.Sprintf("it was restored, and its key may still run elsewhere; it votes after %d new blocks "+
			"without its signature, or when the others cannot make a block without it", watchedBlocks)
	case s.fresh || s.newHead:
		return ""
	case s.sole && (s.voted || s.signed > s.own):
		return fmt.Sprintf("its vote log is missing or outdated, and it is the only validator at block %d. Name the "+
			"ledger's other orchestrators with --mesh-bootstrap, and add --mesh-fresh-log once if no later block can exist", s.height)
	case !s.sole && (s.voted || s.signed > 0):
		return "its vote log is missing or outdated; it votes again after the others have made a block, which any transaction " +
			"causes. If they are too few for that, name the ledger's other orchestrators with --mesh-bootstrap, and add " +
			"--mesh-fresh-log once if no later block can exist and no transaction was pending when it stopped"
	case !s.sole && s.inOffice:
		return ObjectionNewcomer
	}
	return ""
}

// eligibility is the supervisor's state for deciding whether the key may vote.
type eligibility struct {
	own uint64 // see standing
	// A block counts as new if it is above the height known, which peers had reached at the time since, and was
	// proposed after that time. Either test alone could fail: peers may lag behind, and clocks may differ.
	since time.Time
	known uint64

	// Transactions have been pending since busySince, when the chain was already at busyHeight.
	busySince  time.Time
	busyHeight uint64

	lost    bool // a vote log was discarded, and the key has not voted since
	damaged bool // that log was unreadable, not outdated
	twin    bool
}

// mayVote reports whether this key may vote on the next block, and publishes the reason if a validator may not. The
// chain is known to have reached the height target.
func (s *supervisor) mayVote(target uint64) bool {
	e := s.e
	if s.since.IsZero() {
		s.awaitNewBlock(target)
	}
	if !e.members().has(e.self) {
		e.objection.Store("")
		return false
	}
	now := s.standing(target)
	objection := now.objection()
	if record := e.cfg.History.Record; record != nil && (objection == "" || now.signed > 0) {
		if err := record(); err != nil {
			e.failPermanently(fmt.Errorf("record that the key votes: %w", err))
		}
	}
	if before := e.objection.Swap(objection); objection != "" && objection != before {
		e.log.Warn("this validator does not vote", "reason", objection)
	}
	if objection != "" || e.failure.Load() != nil {
		return false
	}
	s.lost = false
	s.damaged = false
	return true
}

func (s *supervisor) awaitNewBlock(target uint64) {
	s.since = time.Now()
	s.known = max(s.e.height.Load(), target)
}

// standing gathers the facts about this validator. It moves the vote log aside if that is outdated.
func (s *supervisor) standing(target uint64) standing {
	e := s.e
	m := e.members()
	now := standing{
		sole: len(m.keys) == 1, fresh: e.cfg.FreshLog, height: e.height.Load(), target: target,
		recorded: e.cfg.History.Height, own: s.own,
	}
	signed := e.lastSigned()
	now.signed = signed.GetHeight()
	if HasVoteLog(e.cfg.Dir) && now.signed > s.loggedHeight() {
		s.loseVoteLog(fmt.Errorf("block %d has a vote of this key that the log lacks, so the directory is a copy", now.signed))
	}
	now.hasLog = HasVoteLog(e.cfg.Dir)
	now.voted = s.lost || e.cfg.History.Voted || e.cfg.Restored
	if s.damaged && now.sole { // Its chain is intact, and nobody has seen its votes for the next block.
		now.fresh = true
	}
	if s.lost && !now.sole { // The operator's assurance was not about a log that has been lost since.
		now.fresh = false
	}
	s.twin = s.twin || !now.hasLog && s.isNew(signed)
	now.twin = s.twin
	head, _ := e.certified(now.height)
	now.inOffice = head.GetValidatorsVersion() == m.set.Version
	now.newHead = s.isNew(head)
	if e.cfg.Restored && !now.hasLog {
		first, _ := e.certified(now.height - min(now.height, watchedBlocks-1))
		now.watching = !s.isNew(first)
		now.needed = s.busyFor(time.Now(), now.height, e.pending.size()) >= neededHeartbeats*e.cfg.Heartbeat
	}
	return now
}

// busyFor returns for how long its calls have found pending transactions at the same height.
func (s *eligibility) busyFor(now time.Time, height uint64, pending int) time.Duration {
	if pending == 0 {
		s.busySince = time.Time{}
		return 0
	}
	if s.busySince.IsZero() || height != s.busyHeight {
		s.busySince = now
		s.busyHeight = height
	}
	return now.Sub(s.busySince)
}

func (s *supervisor) isNew(h *ledgerv1.Header) bool {
	return h.GetHeight() > s.known && !time.UnixMicro(h.GetTimeUs()).Before(s.since)
}

// loggedHeight returns the highest height at which the vote log's owner can have signed.
func (s *supervisor) loggedHeight() uint64 {
	dir := s.e.cfg.Dir
	var logged uint64
	if raw, err := os.ReadFile(signedFile(dir)); err == nil {
		last, _, err := decodeSigned(raw)
		if err != nil {
			return s.e.height.Load() // Opening the log reports the damage.
		}
		logged = last.Step.Height
	}
	switch {
	case hasOldVoteLog(dir): // After a rollback, the earlier release has voted on without updating the file signed.
		return max(logged, s.own+1)
	case logged > 0:
		return logged
	}
	return s.own
}

// certified returns the header and the certificate of a block, or nil for the genesis and a pruned block.
func (e *Engine) certified(height uint64) (*ledgerv1.Header, *ledgerv1.Certificate) {
	if height == 0 {
		return nil, nil
	}
	b, err := e.cfg.Application.Block(height)
	if err != nil {
		return nil, nil
	}
	h, _ := light.ParseHeader(e.cfg.Chain, b.GetBlock().GetHeader()) // The chain has verified it.
	return h, b.GetCertificate()
}

// lastSigned returns the header of the last recent block whose certificate has this key's signature, or nil.
func (e *Engine) lastSigned() *ledgerv1.Header {
	height := e.height.Load()
	for i := range min(height, signatureSearch) {
		h, c := e.certified(height - i)
		if h == nil {
			break
		}
		// A certificate from a peer may have invalid signatures beside those of a quorum.
		vote := seal.VoteOf(c, h.ValidatorsVersion)
		if slices.ContainsFunc(c.GetSignatures(), func(s *ledgerv1.ValidatorSignature) bool {
			return bytes.Equal(s.GetValidator(), e.self[:]) && seal.VerifyVote(e.cfg.Chain, vote, s.Validator, s.Signature)
		}) {
			return h
		}
	}
	return nil
}

// discardVoteLog treats an unreadable vote log as lost.
func (s *supervisor) discardVoteLog(err error) {
	s.loseVoteLog(err)
	s.damaged = true
}

// loseVoteLog moves the vote log aside, so that later processes do not rely on it either.
func (s *supervisor) loseVoteLog(cause error) {
	e := s.e
	e.role.Store(Observer)
	s.lost = true
	s.awaitNewBlock(e.announced.Load())
	var err error
	if record := e.cfg.History.Record; record != nil {
		err = record()
	}
	if err == nil {
		err = moveVoteLogAside(e.cfg.Dir)
	}
	if err != nil {
		e.failPermanently(errors.Join(cause, err))
		return
	}
	e.log.Error("the vote log is unusable and was moved aside", "err", cause)
}
