package ledger

import (
	"bytes"
	"errors"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// equivocation slashes and permanently bans (tombstones) a key that signed two conflicting
// statements. The signatures prove the fault, so the validators need not approve the action.
func (d *draft) equivocation(e *ledgerv1.Equivocation) *refusal {
	accused, r := d.accused(e)
	if r != nil {
		return r
	}
	if !light.Member(d.tx.validators, accused) && !d.exists(accused) {
		return refuse(forbidden, "%x has nothing that could be taken", accused)
	}
	a := d.account(accused)
	if a.Tombstoned {
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_EVIDENCE_SEEN, "%x is tombstoned", accused)
	}
	amount := penaltyOf(d.params, d.params.SlashEquivocationPpm, d.tx.totals.inWindow, d.tx.totals.stakes)(a)
	deductStake(a, amount)
	a.Tombstoned = true
	addSaturating(&a.Slashed, amount)
	move(&d.tx.totals.stakes, &d.tx.totals.treasury, amount/2)
	move(&d.tx.totals.stakes, &d.tx.totals.burned, amount-amount/2)
	d.addToSlashWindow(amount)
	d.expel(accused)
	return nil
}

// accused returns the signer of the two statements in e, and a refusal if they do not conflict.
func (d *draft) accused(e *ledgerv1.Equivocation) ([]byte, *refusal) {
	switch k := e.Kind.(type) {
	case *ledgerv1.Equivocation_Votes:
		return k.Votes.Validator, d.checkDoubleVote(k.Votes.First, k.Votes.Second)
	case *ledgerv1.Equivocation_RoundVotes:
		return k.RoundVotes.Validator, d.checkRoundVotes(k.RoundVotes)
	case *ledgerv1.Equivocation_Checkpoints:
		return k.Checkpoints.Orchestrator, checkForkedLog(k.Checkpoints.First, k.Checkpoints.Second)
	case *ledgerv1.Equivocation_Results:
		return k.Results.First.Worker, checkConflictingResults(k.Results.First, k.Results.Second)
	}
	return nil, refuse(badEvidence, "no such evidence") // Unreachable after Check.
}

// checkDoubleVote returns a refusal unless a and b are votes for different blocks in the same
// height and view, and are recent enough to be evidence.
func (d *draft) checkDoubleVote(a, b *ledgerv1.Vote) *refusal {
	switch {
	case a.Height != b.Height || a.View != b.View || a.ValidatorsVersion != b.ValidatorsVersion:
		return refuse(badEvidence, "the votes are not for one view of one height")
	case bytes.Equal(a.Block, b.Block):
		return refuse(badEvidence, "the votes are for the same block")
	}
	return d.checkVotesRecent(a.Height)
}

// checkRoundVotes returns a refusal unless the votes of p differ, and are recent enough to be evidence.
func (d *draft) checkRoundVotes(p *ledgerv1.RoundVotePair) *refusal {
	a, b := p.First, p.Second
	if bytes.Equal(a.Proposal, b.Proposal) && a.Parts == b.Parts && bytes.Equal(a.PartsRoot, b.PartsRoot) {
		return refuse(badEvidence, "the votes are for the same proposal")
	}
	return d.checkVotesRecent(p.Height)
}

func (d *draft) checkVotesRecent(height uint64) *refusal {
	if height < d.height && d.height-height > d.params.EvidenceBlocks {
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_OLD_EVIDENCE, "votes of height %d", height)
	}
	return nil
}

// checkForkedLog returns a refusal unless the checkpoints give different roots for the same log at
// the same size.
func checkForkedLog(first, second []byte) *refusal {
	a, err := checkpoint.Read(first)
	b, err2 := checkpoint.Read(second)
	switch {
	case err != nil || err2 != nil:
		return refuse(badEvidence, "malformed checkpoint") // Unreachable after Check.
	case a.Origin != b.Origin || a.Size != b.Size:
		return refuse(badEvidence, "the checkpoints are not of one log with one size")
	case a.Root == b.Root:
		return refuse(badEvidence, "the checkpoints agree")
	}
	return nil
}

// checkConflictingResults returns a refusal unless a and b are different results from one worker
// for the same slot and token.
func checkConflictingResults(a, b *ledgerv1.Result) *refusal {
	switch {
	case !bytes.Equal(a.Worker, b.Worker) || a.Slot != b.Slot || a.Token != b.Token:
		return refuse(badEvidence, "the results are not of one worker for one token")
	case checksum(a) == checksum(b):
		return refuse(badEvidence, "the results agree")
	}
	return nil
}

// anchor records the sender's latest log checkpoint.
func (d *draft) anchor(sender []byte, t *ledgerv1.LogAnchor) *refusal {
	if d.exists(sender) && d.account(sender).Tombstoned {
		return refuse(forbidden, "the key has equivocated")
	}
	head, err := checkpoint.Read(t.Checkpoint)
	if err != nil {
		return refuse(badEvidence, "malformed checkpoint") // Unreachable after Check.
	}
	trieKey := seal.AnchorKey(sender)
	next := &ledgerv1.Anchor{
		Origin: head.Origin, Size: uint64(head.Size), Root: head.Root[:], Height: d.height, Checkpoint: t.Checkpoint,
	}
	v := d.get(trieKey)
	last := decode(v, new(ledgerv1.Anchor))
	switch {
	case v == nil:
	case replaces(t, last, head):
		next.Predecessor = last.Origin
		next.PredecessorSize = last.Size
	default:
		if r := checkAnchor(last, head); r != nil {
			return r
		}
		next.Predecessor = last.Predecessor
		next.PredecessorSize = last.PredecessorSize
	}
	d.set(trieKey, encode(next))
	return nil
}

var errPredecessor = errors.New("the origin of an anchor's predecessor is longer than a checkpoint")

// replaces reports whether t begins a restored log in place of the anchored one. The ledger cannot check that a
// restore has happened, but it records the break for everyone to see. The replaced log cannot return, as it would
// try to if its process still ran.
func replaces(t *ledgerv1.LogAnchor, last *ledgerv1.Anchor, head checkpoint.Head) bool {
	return t.Predecessor == last.Origin && t.Predecessor != "" && head.Origin != last.Origin && head.Origin != last.Predecessor
}

// checkAnchor returns a refusal unless head is a larger checkpoint of the same log as last.
func checkAnchor(last *ledgerv1.Anchor, head checkpoint.Head) *refusal {
	size := uint64(head.Size) // never negative
	switch {
	case head.Origin != last.Origin:
		return refuse(forbidden, "the log of this key is %s", last.Origin)
	case size < last.Size:
		return refuse(outOfRange, "size %d is anchored", last.Size)
	case size == last.Size && bytes.Equal(head.Root[:], last.Root):
		return refuse(outOfRange, "it is anchored already")
	case size == last.Size:
		return refuse(ledgerv1.ReceiptCode_RECEIPT_CODE_CONTRADICTS, "size %d is anchored with another root", last.Size)
	}
	return nil
}
