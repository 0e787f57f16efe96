package ledger

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Limits on a range settlement.
const (
	MarkBytes            = 16       // size of LogMark.verdict
	FingerprintBytes     = 4        // size of an element of the lists in a RangeEnd
	MaxFingerprintsBytes = 16 << 10 // size of one such list
	MaxDroppedBytes      = 1 << 10  // size of RangeEnd.dropped_results
	MaxForks             = 64       // length of RangeEnd.forks
	maxAbandonedBytes    = 48 << 10 // size of Cursor.abandoned, which holds at least one end
)

const wrongVersion = ledgerv1.ReceiptCode_RECEIPT_CODE_WRONG_VERSION

var (
	errRangeEnd = fmt.Errorf("the end of a range must have marks of %d bytes, at most %d forks, and lists of at most %d bytes",
		MarkBytes, MaxForks, MaxFingerprintsBytes)
	errPayees = errors.New("the payees must have ascending keys, and an amount of at least 1 for each result")
	errPart   = errors.New("a part of a range must have a payee, unless it is the last")
)

// Cursor returns the record of how far an orchestrator has paid for its log, or nil if it has settled
// no range.
func (s State) Cursor(orchestrator []byte) *ledgerv1.Cursor {
	return lookup[ledgerv1.Cursor](s, seal.CursorKey(orchestrator))
}

// Earnings returns the sum of an orchestrator's range settlements for a worker, or nil.
func (s State) Earnings(orchestrator, worker []byte) *ledgerv1.Earnings {
	return lookup[ledgerv1.Earnings](s, seal.EarningsKey(orchestrator, worker))
}

// Acknowledged reports whether the state has an entry for a job that workers of earlier releases
// accept as its settlement. Unlike Settled, it does not imply that the job was paid.
func (s State) Acknowledged(orchestrator []byte, job string) bool {
	return s.trie.Get(seal.SettledKey(orchestrator, job)) != nil
}

// Cost returns the balance that a range settlement would need in the next block, without the fee. It
// returns MaxSupply if no balance would suffice.
func (s State) Cost(r *ledgerv1.RangeSettlement) (total uint64) {
	for _, p := range r.GetPayees() {
		worker, _ := s.Account(p.Worker)
		earned, ok := rewardOf(s.params, worker, p.Amount)
		if !ok {
			return MaxSupply
		}
		total = min(total+earned, MaxSupply)
	}
	return total
}

// PartID returns the value that Cursor.part has after r.
func PartID(r *ledgerv1.RangeSettlement) Hash { return sha256.Sum256(encode(r)) }

// checkRangeShape validates the structure of a range settlement.
func checkRangeShape(r *ledgerv1.RangeSettlement) error {
	if r.GetEnd() != nil && !ValidRangeEnd(r.End) {
		return errRangeEnd
	}
	previous := r.GetAfterWorker()
	for _, p := range r.GetPayees() {
		if checkKey(p.Worker) != nil || bytes.Compare(previous, p.Worker) >= 0 || p.Results == 0 || p.Amount < p.Results {
			return errPayees
		}
		previous = p.Worker
	}
	return firstError(checkDigest(r.GetRoot()), errIf(len(r.GetPayees()) == 0 && !r.GetLast(), errPart))
}

// ValidRangeEnd reports whether the end of a range is well formed.
func ValidRangeEnd(e *ledgerv1.RangeEnd) bool {
	validList := func(list []byte, limit int) bool { return len(list) <= limit && len(list)%FingerprintBytes == 0 }
	badFork := func(f *ledgerv1.Fork) bool { return len(f.GetMark().GetVerdict()) != MarkBytes }
	return len(e.GetMark().GetVerdict()) == MarkBytes && len(e.Forks) <= MaxForks && !slices.ContainsFunc(e.Forks, badFork) &&
		validList(e.OpenResults, MaxFingerprintsBytes) && validList(e.HeldPipelines, MaxFingerprintsBytes) &&
		validList(e.DroppedResults, MaxDroppedBytes)
}

func checkAcknowledgementShape(a *ledgerv1.Acknowledgement) (err error) {
	for _, j := range a.GetJobs() {
		err = firstError(err, checkKey(j.Worker), checkJobID(j.Job))
	}
	return err
}

// cursor returns the sender's cursor, which is empty before its first range.
func (d *draft) cursor(sender []byte) *ledgerv1.Cursor {
	return decode(d.get(seal.CursorKey(sender)), new(ledgerv1.Cursor))
}

// sequence returns the sequence number of the sender's cursor. It decodes nothing else, because the sender
// can make its cursor large, and a block can ask thousands of times.
func (d *draft) sequence(sender []byte) uint64 {
	const orchestratorField, sequenceField = 1, 2
	encoded := d.get(seal.CursorKey(sender))
	if len(encoded) == 0 {
		return 0
	}
	// A stored cursor begins with these two fields.
	encoded = encoded[protowire.SizeTag(orchestratorField)+protowire.SizeBytes(len(sender))+protowire.SizeTag(sequenceField):]
	sequence, _ := protowire.ConsumeVarint(encoded)
	return sequence
}

// settleRange pays one part of a range from the sender's balance, and advances its cursor.
func (d *draft) settleRange(sender []byte, r *ledgerv1.RangeSettlement) *refusal {
	payer := d.account(sender)
	if payer.Tombstoned {
		return refuse(forbidden, "the key has equivocated")
	}
	// Each part rewrites the cursor, so a block that chained thousands of them would take seconds.
	if r.PreviousHeight >= d.height {
		return refuse(wrongVersion, "a block has at most one part from each sender")
	}
	if sequence := d.sequence(sender); r.Sequence != sequence+1 {
		return refuse(wrongVersion, "part %d does not follow part %d", r.Sequence, sequence)
	}
	c := d.cursor(sender)
	if refused := checkContinues(c, r); refused != nil {
		return refused
	}
	for _, p := range r.Payees {
		earned, ok := rewardOf(d.params, d.account(p.Worker), p.Amount)
		if !ok {
			return refuse(overflow, "reward of %x", p.Worker)
		}
		if payer.Balance < earned {
			return refuse(insufficientBalance, "the balance does not cover the reward of %x", p.Worker)
		}
		payer.Balance -= earned
		net := d.payWorker(sender, p.Worker, &d.tx.totals.balances, earned, p.Results)
		trieKey := seal.EarningsKey(sender, p.Worker)
		e := decode(d.get(trieKey), new(ledgerv1.Earnings))
		addSaturating(&e.Earned, net)
		if e.Earned > 0 { // The trie has no empty values.
			d.set(trieKey, encode(e))
		}
	}
	d.set(seal.CursorKey(sender), encode(advance(c, sender, r, d.height)))
	return nil
}

// checkContinues returns a refusal unless r, which has the next sequence number, continues c.
func checkContinues(c *ledgerv1.Cursor, r *ledgerv1.RangeSettlement) *refusal {
	paid := c.GetPaid().GetMark()
	switch {
	case r.PreviousHeight != c.Height:
		return refuse(wrongVersion, "the previous part is in block %d, not %d", c.Height, r.PreviousHeight)
	case !proto.Equal(r.Start, paid):
		return refuse(wrongVersion, "the range does not start where the previous one ends")
	case (r.End == nil) != (c.Partial != nil) || !bytes.Equal(r.AfterWorker, c.LastWorker):
		return refuse(wrongVersion, "the part does not cover the next workers of the range")
	case r.End != nil && proto.Equal(r.End.Mark, paid):
		return refuse(outOfRange, "the range does not end after its start")
	}
	return nil
}

// advance returns the cursor after r was executed at height.
func advance(c *ledgerv1.Cursor, sender []byte, r *ledgerv1.RangeSettlement, height uint64) *ledgerv1.Cursor {
	end := c.Partial
	if r.End != nil {
		end = r.End
	}
	id := PartID(r)
	next := &ledgerv1.Cursor{Orchestrator: sender, Sequence: r.Sequence, Height: height, Part: id[:], Abandoned: c.Abandoned, Forgotten: c.Forgotten}
	if r.Last {
		next.Paid = end
		abandon(next, c.Paid)
		return next
	}
	next.Paid = c.Paid
	next.Partial = end
	next.LastWorker = r.Payees[len(r.Payees)-1].Worker
	return next
}

// abandon keeps the previous end if c has moved to another branch of the log. The sender needs it when
// it reads its log again, or returns to that branch.
func abandon(c *ledgerv1.Cursor, previous *ledgerv1.RangeEnd) {
	if previous == nil || previous.RestoredUs == c.Paid.RestoredUs {
		return
	}
	superseded := func(e *ledgerv1.RangeEnd) bool { return e.RestoredUs == c.Paid.RestoredUs }
	c.Abandoned = append(slices.DeleteFunc(c.Abandoned, superseded), previous)
	for proto.Size(&ledgerv1.Cursor{Abandoned: c.Abandoned}) > maxAbandonedBytes {
		c.Abandoned = c.Abandoned[1:]
		c.Forgotten = true
	}
}

// acknowledgement is the state entry of an acknowledged job. Earlier releases read it as a settlement
// whose block is unknown.
var acknowledgement = encode(&ledgerv1.Settled{Checksum: []byte{0}})

// acknowledge executes an Acknowledgement. The state has at most one acknowledged job for each pair of
// orchestrator and worker.
func (d *draft) acknowledge(sender []byte, a *ledgerv1.Acknowledgement) *refusal {
	for _, j := range a.Jobs {
		trieKey := seal.EarningsKey(sender, j.Worker)
		e := decode(d.get(trieKey), new(ledgerv1.Earnings))
		if e.Earned == e.AcknowledgedEarned {
			continue
		}
		previous := seal.SettledKey(sender, e.AcknowledgedJob)
		if bytes.Equal(d.get(previous), acknowledgement) {
			d.set(previous, nil)
		}
		if d.settled(sender, j.Job) == nil {
			d.set(seal.SettledKey(sender, j.Job), acknowledgement)
		}
		e.AcknowledgedJob = j.Job
		e.AcknowledgedEarned = e.Earned
		d.set(trieKey, encode(e))
	}
	return nil
}
