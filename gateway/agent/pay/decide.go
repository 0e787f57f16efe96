package pay

import (
	"fmt"
	"slices"
	"time"
)

// The browser worker applies the same rules, in gateway/browser/src/debt.ts. Both are tested with
// testdata/debts.json. It verifies nothing, so it needs only Ledger.JobSettled to see ranges.
const (
	// DefaultTimeout is the default of Policy.Timeout.
	DefaultTimeout = 10 * time.Minute
	// minUnpaid is the number of unpaid results that stops a worker. An honest operator leaves a few
	// unpaid, such as ringers and the results of cancelled jobs.
	minUnpaid = 10
	// heldFactor multiplies the timeout while payments wait for a run with a bound. Such a run is paid
	// when it ends, and would never end if its workers stopped.
	heldFactor = 144
	// Some debts are never paid, although new work would be. A stopped worker therefore tries again
	// after a pause, which doubles from firstPause to lastPause.
	firstPause = time.Minute
	lastPause  = time.Hour
)

// Policy is the owner's conditions for working.
type Policy struct {
	MinPrice  uint64        // in micro-units per megafuel
	Volunteer bool          // the worker reports an objection, but continues
	Timeout   time.Duration // how long results may stay unpaid

	announced bool // see NewWatcher
}

// debt compares a worker's results for one operator with its earnings. It uses no clock.
type debt struct {
	policy  Policy
	terms   *Terms // the latest terms; nil if there were none yet
	offered bool   // some terms had a price

	results int      // results since the last payment or pause
	owed    float64  // the price of those results
	jobs    []string // the first and the last of their jobs, at most MaxJobs
	paid    float64  // the earnings since the last payment
	earned  uint64   // the highest Ledger.Earned so far

	paidInRanges float64 // the part of paid that this operator has paid in ranges
	fromOperator uint64  // the highest Ledger.FromOperator so far

	waited time.Duration // time with unpaid results since the last payment, apart from held
	held   time.Duration // such time during which the operator held payments
	pause  time.Duration // the length of the latest pause
	left   time.Duration // the rest of the pause; positive while the operator is overdue

	withheld bool // the pay is short and its verdicts are not served, so no payment counts
}

// record adds a result that the worker has computed.
func (d *debt) record(job string, fuel uint64) {
	if d.terms == nil || d.terms.Price == nil {
		return
	}
	// A limit per result could otherwise undercut the minimum price.
	price := max(d.terms.Price.of(fuel), Price{PerMegafuel: d.policy.MinPrice}.of(fuel))
	d.owed += price * (1 - float64(min(d.terms.Ledger.TreasuryPPM, million))/million)
	d.results++
	if len(d.jobs) == MaxJobs {
		d.jobs = slices.Delete(d.jobs, MaxJobs/2, MaxJobs/2+1)
	}
	d.jobs = append(d.jobs, job)
}

// observe applies new terms. The debt counts as paid when half of it has arrived, because the latest
// results still await their verdicts. The earnings may come from other operators of the same ledger,
// so this operator must also have settled one of the jobs, unless its own ranges have paid enough.
func (d *debt) observe(t *Terms) {
	if d.terms == nil || d.terms.Ledger.Chain != t.Ledger.Chain {
		d.earned = t.Ledger.Earned
		d.fromOperator = t.Ledger.FromOperator
	}
	if t.Ledger.FromOperator > d.fromOperator {
		d.paidInRanges += float64(t.Ledger.FromOperator - d.fromOperator)
		d.fromOperator = t.Ledger.FromOperator
	}
	if t.Ledger.Earned > d.earned {
		d.paid += float64(t.Ledger.Earned - d.earned)
		d.earned = t.Ledger.Earned
	}
	d.terms = t
	d.offered = d.offered || t.Price != nil
	inRanges := d.paidInRanges > 0 && 2*d.paidInRanges >= d.owed
	if d.results > 0 && !d.withheld && (inRanges || t.Ledger.JobSettled && 2*d.paid >= d.owed) {
		*d = debt{policy: d.policy, terms: t, offered: d.offered, earned: d.earned, fromOperator: d.fromOperator}
	}
}

// withhold notes that the operator has not served the verdicts of short pay. One that refused them is overdue at
// once. One that may only be busy has the usual timeout.
func (d *debt) withhold(refused bool) {
	d.withheld = true
	if refused && d.left == 0 {
		d.waited = d.policy.Timeout
		d.beginPause()
	}
}

func (d *debt) beginPause() {
	d.pause = min(max(2*d.pause, firstPause), lastPause)
	d.left = d.pause
}

// advance lets time pass. It needs no new terms, so an operator gains nothing by withholding them.
func (d *debt) advance(elapsed time.Duration) {
	switch {
	case d.left > elapsed:
		d.left -= elapsed
	case d.left > 0:
		// The time waited stays, so the next unpaid results stop the worker at once.
		d.left = 0
		d.results = 0
		d.owed = 0
		d.paid = 0
		d.paidInRanges = 0
		d.jobs = nil
	case d.results < minUnpaid:
	case d.terms.Held && d.held/heldFactor < d.policy.Timeout:
		d.held += elapsed
	case d.waited < d.policy.Timeout:
		d.waited += elapsed
	default:
		d.beginPause()
	}
}

// objection returns the reason not to work for the operator, or "".
func (d *debt) objection() string {
	t := d.terms
	switch {
	case !d.offered && d.policy.MinPrice > 0:
		return "the operator states no price, and this worker has a minimum"
	case !d.offered && d.policy.announced:
		return "the operator has not confirmed the price that it announced"
	case !d.offered:
		return ""
	case t.Price == nil:
		return "the operator has stopped paying: it has withdrawn its price"
	case t.Price.PerMegafuel < d.policy.MinPrice || t.Price.of(million) < float64(d.policy.MinPrice):
		return fmt.Sprintf("the operator's price is below the minimum of %d micro-units per megafuel", d.policy.MinPrice)
	case !canPay(t) && t.Stalled:
		return fmt.Sprintf("the operator cannot pay: its account has %s units, and it reports that its payments have stalled",
			FormatUnits(t.Ledger.Funds))
	case !canPay(t):
		return fmt.Sprintf("the operator cannot pay: its account has %s units", FormatUnits(t.Ledger.Funds))
	case d.left > 0 && d.withheld:
		return "the operator has paid too little, and does not serve the verdicts of its payments"
	case d.left > 0:
		return "the operator has stopped paying: the ledger shows too little for this worker's latest results"
	}
	return ""
}

// canPay reports whether the operator can pay for the two replicas of its cheapest job. An operator
// whose funds are in escrow needs only the fee, and gets the surplus back only if the jobs are computed.
func canPay(t *Terms) bool {
	if t.Ledger.Funds < t.Ledger.Fee {
		return false
	}
	return t.Escrowed || !t.Stalled && float64(t.Ledger.Funds-t.Ledger.Fee) >= 2*t.Price.of(0)
}
