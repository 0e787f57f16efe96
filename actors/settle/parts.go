package settle

import (
	"bytes"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// These are upper bounds on the encoded sizes in a part of a range, in bytes.
const (
	resultBytes = 2 // for a result in a list; a run of any length has at most twice that
	// A ResultBucket without the elements of its lists has at most 16 bytes. With this value, a limit on
	// the size also keeps the buckets below ledger.MaxPartBuckets.
	bucketBytes = 64
	branchBytes = 64 // for a Resolution without its buckets
	payeeBytes  = 2  // for the tag and the length of a Payee
)

// framingBytes returns the size of the bucket and the branch that a result needs if it follows the previous
// one, whose number may be 0.
func (n numbering) framingBytes(previous, number uint64) int {
	from, i := n.locate(previous)
	to, j := n.locate(number)
	switch {
	case from != to && to.GetUnrecorded(): // The mark counts as a bucket.
		return 2*branchBytes + bucketBytes
	case from != to:
		return branchBytes + bucketBytes
	case i/ledger.BucketResults != j/ledger.BucketResults:
		return bucketBytes
	}
	return 0
}

// bucketEnd returns the number after the last result that is in the same bucket as the given one.
func (n numbering) bucketEnd(number uint64) uint64 {
	b, index := n.locate(number)
	return min(number-index%ledger.BucketResults+ledger.BucketResults, b.First+b.End.Results)
}

// resolutions translates runs of numbers, in the format of PendingRange.void, to the ledger's names.
func (n numbering) resolutions(paid, void []uint64) (all []*ledgerv1.Resolution) {
	buckets := map[uint64]*ledgerv1.ResultBucket{} // by the number of their first result
	add := func(runs []uint64, listOf func(*ledgerv1.ResultBucket) *[]uint32) {
		var previousEnd uint64
		for run := range slices.Chunk(runs, 2) {
			for first := max(run[0], 1); first < min(run[1], n.count()+1); first = previousEnd {
				_, index := n.locate(first)
				start := first - index%ledger.BucketResults
				if buckets[start] == nil {
					buckets[start] = &ledgerv1.ResultBucket{Index: index / ledger.BucketResults}
				}
				list, end := listOf(buckets[start]), min(run[1], n.bucketEnd(first))
				*list = ledger.AppendRun(*list, uint32(first-max(start, previousEnd)), uint32(end-first))
				previousEnd = end
			}
		}
	}
	add(paid, func(b *ledgerv1.ResultBucket) *[]uint32 { return &b.Paid })
	add(void, func(b *ledgerv1.ResultBucket) *[]uint32 { return &b.Void })
	for _, start := range slices.Sorted(maps.Keys(buckets)) {
		b, _ := n.locate(start)
		if len(all) == 0 || lastOf(all).Branch != b.Id {
			all = n.appendBranch(all, b)
		}
		r := lastOf(all)
		r.Buckets = append(r.Buckets, buckets[start])
	}
	return all
}

// appendBranch appends a resolution without buckets for a branch. That of an unrecorded one follows its forkMark.
func (n numbering) appendBranch(all []*ledgerv1.Resolution, b *ledgerv1.Branch) []*ledgerv1.Resolution {
	if parent, _ := n.locate(b.First - 1); b.Unrecorded && parent != nil {
		all = append(all, &ledgerv1.Resolution{Branch: forkMark(parent.Id), End: &ledgerv1.BranchEnd{Results: 1}})
	}
	return append(all, &ledgerv1.Resolution{Branch: b.Id, End: b.End})
}

// runsOf sorts numbers, and returns them in the format of PendingRange.void.
func runsOf(numbers []uint64) (runs []uint64) {
	slices.Sort(numbers)
	for _, number := range slices.Compact(numbers) {
		if len(runs) > 0 && lastOf(runs) == number {
			runs[len(runs)-1]++
		} else {
			runs = append(runs, number, number+1)
		}
	}
	return runs
}

// resolutionsOf names the results of a job that is paid alone. It returns nil without ranges.
func (s *Settler) resolutionsOf(pay *ledgerv1.Deed) []*ledgerv1.Resolution {
	if !s.PaysRanges() {
		return nil
	}
	var numbers []uint64
	for _, a := range pay.Arrivals {
		numbers = append(numbers, a.Number)
	}
	return s.numbering().resolutions(runsOf(numbers), nil)
}

// partDue reports whether the next part of the closed range should be queued.
func (s *Settler) partDue() bool {
	r := s.state.Ranges
	return r.GetClosed() != nil && s.findPending(func(d *ledgerv1.Deed) bool { return d.Part.GetSequence() > r.Cursor.GetSequence() }) == nil
}

// queuePart queues the next part of the closed range, if it is due.
func (s *Settler) queuePart() {
	if !s.partDue() || s.state.Ranges.Closed.Root == nil {
		return
	}
	closed := s.state.Ranges.Closed
	if closed.Part == nil {
		closed.Part, closed.VoidEnd = s.nextPart()
		s.numbering().noteSent()
	}
	s.queue(&ledgerv1.Deed{Kind: ledgerv1.DeedKind_DEED_KIND_RANGE, Part: closed.Part})
}

// nextPart returns the part of the closed range that continues the cursor, and the number below which it has
// the void results. Those follow the last payee, so that they delay no payment.
func (s *Settler) nextPart() (part *ledgerv1.RangeSettlement, voidEnd uint64) {
	cursor, closed, n := s.state.Ranges.Cursor, s.state.Ranges.Closed, s.numbering()
	part = &ledgerv1.RangeSettlement{
		Sequence: cursor.GetSequence() + 1, PreviousHeight: cursor.GetHeight(), PreviousTimeUs: cursor.GetTimeUs(), TimeUs: closed.TimeUs,
		Root: closed.Root, Pages: uint32(len(closed.Pages)), AfterWorker: closed.AfterWorker, Origin: n.Origin,
	}
	ends := s.completingEnds()
	var paid []uint64
	fits := func(payees int) bool {
		var numbers []uint64
		part.Payees = nil
		for _, p := range closed.Payees[:payees] {
			part.Payees = append(part.Payees, p.Payee)
			numbers = append(numbers, p.Numbers...)
		}
		paid = runsOf(numbers)
		part.Results = append(n.resolutions(paid, nil), ends...)
		return proto.Size(part) <= maxActionBytes && ledger.CountBuckets(part.Results) <= ledger.MaxPartBuckets
	}
	// The results of all payees form long runs. Those of a few take about a byte each.
	all := len(closed.Payees)
	if payeesWithin(closed.Payees, 0) < all || !fits(all) {
		for payees := payeesWithin(closed.Payees, 1); !fits(payees) && payees > 1; {
			payees = payees * 7 / 8
		}
	}
	if len(part.Payees) < all {
		return part, 0
	}
	room := min(maxActionBytes-proto.Size(part), (ledger.MaxPartBuckets-ledger.CountBuckets(part.Results))*bucketBytes)
	void := n.runsWithin(closed.Void, room)
	part.Results = append(n.resolutions(paid, void), ends...)
	part.Last = lastOf(void) == lastOf(closed.Void)
	part.Complete = part.Last && closed.Complete
	return part, lastOf(void)
}

// payeesWithin returns the number of the first payees that fit into a part if each result has the given size.
// It is at least 1 unless there are none.
func payeesWithin(payees []*ledgerv1.PendingPayee, resultSize int) int {
	size := 0
	for i, p := range payees {
		size += payeeBytes + proto.Size(p.Payee) + resultSize*len(p.Numbers)
		if size > maxActionBytes {
			return max(i, 1)
		}
	}
	return len(payees)
}

// runsWithin returns the first results of runs that add at most the given size to a part.
func (n numbering) runsWithin(runs []uint64, size int) []uint64 {
	var previous uint64
	for i := 0; i < len(runs); i += 2 {
		for first := max(runs[i], 1); first < min(runs[i+1], n.count()+1); first = n.bucketEnd(first) {
			size -= 2*resultBytes + n.framingBytes(previous, first)
			previous = first
			switch {
			case size >= 0:
			case first == runs[i]:
				return runs[:i]
			default:
				return append(slices.Clip(runs[:i+1]), first)
			}
		}
	}
	return runs
}

// Observe compares the ledger's cursor, which may be nil, with the Settler's state, and takes note of an
// executed part. It returns false if another state may have paid results that this one is about to pay in a
// range, as when it is an old copy. The caller MUST then replace the Settler with a new one.
func (s *Settler) Observe(cursor *ledgerv1.Cursor) bool {
	defer s.releaseAbandoned()
	r := s.state.Ranges
	known := r.Cursor.GetSequence()
	switch {
	case r.Conflict || !s.numbering().matches(s.config.Resolved()):
		return false
	case cursor == nil || cursor.Sequence < known: // The local chain may be catching up.
		return true
	case cursor.Sequence == known:
		return bytes.Equal(cursor.Part, r.Cursor.GetPart())
	case r.Closed == nil && r.Open.Jobs == 0:
		r.Cursor = cursor
		return true
	}
	part := r.Closed.GetPart()
	if id := ledger.PartID(part); part == nil || !bytes.Equal(cursor.Part, id[:]) {
		return false
	}
	r.Cursor = cursor
	s.state.Queue = slices.DeleteFunc(s.state.Queue, s.executedPart)
	if part.Last {
		s.state.Paid += r.Closed.Jobs
		r.Closed = nil
	} else {
		removePart(r.Closed)
	}
	return true
}

// removePart removes the payees and the void results of an executed part from its range.
func removePart(r *ledgerv1.PendingRange) {
	r.Payees = r.Payees[len(r.Part.Payees):]
	if last := lastOf(r.Part.Payees); last != nil {
		r.AfterWorker = last.Worker
	}
	for len(r.Void) > 0 && r.Void[1] <= r.VoidEnd {
		r.Void = r.Void[2:]
	}
	if len(r.Void) > 0 {
		r.Void[0] = max(r.Void[0], r.VoidEnd)
	}
	r.Part = nil
}

// executedPart reports whether d is a part of a range that the cursor has passed.
func (s *Settler) executedPart(d *ledgerv1.Deed) bool {
	return d.Part != nil && d.Part.Sequence <= s.state.Ranges.GetCursor().GetSequence()
}
