package settle

import (
	"fmt"
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// A Census reads the log again, and finds the numbers of the results that a Settler without ranges has not
// paid yet. It does not refer to the Settler, which may send and release payments meanwhile.
type Census struct {
	set        *ledger.Resolved
	numbering  numbering
	numbers    map[resultKey]uint64 // of the unpaid results; 0 until one is found
	restoredUs int64
}

// NewCensus returns a Census at the start of the log. The set is the ledger's, and must not be used elsewhere.
// The function read returns a page that Spill wrote.
func (s *Settler) NewCensus(set *ledger.Resolved, read func(name [32]byte) ([]byte, error)) (*Census, error) {
	c := &Census{set: set, numbering: numbering{new(ledgerv1.Numbering)}, numbers: map[resultKey]uint64{}}
	want := func(job string, r *ledgerv1.Result, _ *ledgerv1.Arrival) { c.numbers[keyOfResult(job, r)] = 0 }
	if err := s.visitUnpaid(want, read); err != nil {
		return nil, err
	}
	for key := range slices.Chunk(s.state.DroppedResults, len(resultKey{})) {
		c.numbers[resultKey(key)] = 0
	}
	return c, nil
}

// Hear applies the next fact of the log. It ignores types other than NumberedTypes.
func (c *Census) Hear(stream string, fact events.Fact) {
	number := c.numbering.hear(func() *ledger.Resolved { return c.set }, stream, fact)
	switch f := fact.(type) {
	case *eventv1.DeploymentRestored:
		c.restoredUs = f.AtUs
	case *eventv1.ResultReturned:
		key := keyOf(stream, f.Attestation)
		if _, wanted := c.numbers[key]; wanted {
			c.numbers[key] = number
		}
	}
}

// visitor is called with a result and its arrival.
type visitor func(job string, r *ledgerv1.Result, a *ledgerv1.Arrival)

// Owes reports whether one of the jobs has an unpaid result, which a Census would have to find in the log. The function
// read is as for NewCensus.
func (s *Settler) Owes(jobs map[string]bool, read func(name [32]byte) ([]byte, error)) (owes bool, err error) {
	err = s.visitUnpaid(func(job string, _ *ledgerv1.Result, _ *ledgerv1.Arrival) { owes = owes || jobs[job] }, read)
	return owes, err
}

// visitUnpaid is like visitResults, but includes the results in pages.
func (s *Settler) visitUnpaid(visit visitor, read func(name [32]byte) ([]byte, error)) error {
	s.visitResults(visit)
	for _, name := range s.Pages() {
		payments, err := readPage(name, read)
		if err != nil {
			return fmt.Errorf("reading held payments: %w", err)
		}
		visitPayments(payments, visit)
	}
	return nil
}

// visitResults visits the unpaid results that are not in pages. It adds the arrivals that an earlier release lacked.
func (s *Settler) visitResults(visit visitor) {
	for _, j := range s.jobs {
		for _, slot := range j.Slots {
			if j.Dead || len(slot.Result.Attestation) == 0 || slot.Arrival.GetPaid() {
				continue
			}
			if slot.Arrival == nil {
				slot.Arrival = &ledgerv1.Arrival{Slot: slot.Result.Slot}
			}
			visit(j.Id, slot.Result, slot.Arrival)
		}
	}
	visitPayments(slices.Collect(s.pending()), visit)
	for _, p := range s.state.Pipelines {
		visitPayments(p.Payments, visit)
	}
}

// visitPayments is like visitResults for the payments among some operations.
func visitPayments(all []*ledgerv1.Deed, visit visitor) {
	for _, d := range all {
		if d.Kind != ledgerv1.DeedKind_DEED_KIND_PAY && d.Kind != ledgerv1.DeedKind_DEED_KIND_TRANSFER {
			continue
		}
		for _, r := range d.Decision.GetAgreeing() {
			if arrivalOf(d, r) == nil {
				d.Arrivals = append(d.Arrivals, &ledgerv1.Arrival{Slot: r.Slot})
			}
			visit(d.Job, r, arrivalOf(d, r))
		}
	}
}

// StartRanges makes the Settler pay for ranges. The ledger's rules MUST allow that, and c MUST have read the
// log up to Position. The functions are as for Release and Spill, and so are the returned pages. After an
// error that wraps ErrCheckpoint, the caller MUST replace the Settler.
func (s *Settler) StartRanges(c *Census, read func([32]byte) ([]byte, error), write func([32]byte, []byte) error) (used [][32]byte, err error) {
	var unpaid []uint64
	assign := func(job string, r *ledgerv1.Result, a *ledgerv1.Arrival) {
		a.Number = c.numbers[keyOfResult(job, r)]
		unpaid = append(unpaid, a.Number)
	}
	renamed := map[[32]byte][32]byte{}
	for _, name := range s.Pages() {
		payments, err := readPage(name, read)
		if err == nil {
			visitPayments(payments, assign)
			renamed[name], err = s.writePage(payments, write)
		}
		if err != nil {
			return nil, fmt.Errorf("numbering held payments: %w", err)
		}
	}
	s.visitResults(assign)
	if slices.Contains(unpaid, 0) {
		return nil, fmt.Errorf("%w: the log lacks one of its results", ErrCheckpoint)
	}
	for _, p := range s.state.Pipelines {
		for i, old := range p.Pages {
			name := renamed[[32]byte(old)]
			p.Pages[i] = name[:]
		}
	}
	r := &ledgerv1.Ranges{Open: new(ledgerv1.PendingRange), Numbering: c.numbering.Numbering}
	for key := range slices.Chunk(s.state.DroppedResults, len(resultKey{})) {
		if number := c.numbers[resultKey(key)]; number != 0 { // Otherwise the result is in a gap.
			r.Dropped = append(r.Dropped, number)
		}
	}
	r.Open.Void = complement(runsOf(append(unpaid, r.Dropped...)), c.numbering.count())
	s.state.Ranges = r
	s.state.DroppedResults = nil
	s.state.RestoredUs = c.restoredUs
	s.markUnnumbered()
	return slices.Collect(maps.Keys(renamed)), nil
}

// complement returns the runs of the numbers from 1 to last that the given runs lack.
func complement(runs []uint64, last uint64) (others []uint64) {
	first := uint64(1)
	for run := range slices.Chunk(append(runs, last+1, last+1), 2) {
		if first < run[0] {
			others = append(others, first, run[0])
		}
		first = run[1]
	}
	return others
}
