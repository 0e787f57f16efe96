package pay

import (
	"hash/maphash"
	"math"
	"time"
)

const (
	// tallyPeriod is the time that a result has for its verdict and its range, which lasts up to a minute.
	tallyPeriod = 2 * time.Minute
	// leastPaid is the share of the due results and of their price below which the pay is clearly short. An
	// honest operator leaves a few results unpaid.
	leastPaid = 0.9
	// alonePeriods is the number of periods for which a job that was settled alone shows that the operator
	// also pays outside ranges.
	alonePeriods = 5
	// maxRecentJobs is the number of jobs that the worker can recognise in verdicts.
	maxRecentJobs = 1 << 15
)

// standing is the outcome of a period.
type standing int

const (
	undecided standing = iota // too few results were due, or their payment is held
	paidInFull
	paidShort
)

// work is a number of results and their net price.
type work struct{ results, amount float64 }

func (w work) plus(v work) work {
	return work{results: w.results + v.results, amount: w.amount + v.amount}
}

// tally compares the results of each period with the payments up to the end of the next. Unlike debt, it
// notices that a part of the pay is missing. It uses no clock.
type tally struct {
	last    *Ledger // the latest values; nil if there were none yet
	current work    // the results of this period
	due     work    // the results that should be paid when this period ends
	credit  work    // payments that no earlier result has used up
	outside float64 // this period's earnings outside the operator's ranges, which may come from other operators
	alone   int     // the number of periods for which outside still counts
	elapsed time.Duration
	dueAge  time.Duration // the time since the oldest period of due began, without elapsed
}

// record adds a result that the worker has computed.
func (t *tally) record(terms *Terms, fuel uint64) {
	if terms.Price == nil {
		return
	}
	net := 1 - float64(min(terms.Ledger.TreasuryPPM, million))/million
	t.current = t.current.plus(work{results: 1, amount: math.Floor(terms.Price.of(fuel)) * net})
}

// observe applies new values of the ledger.
func (t *tally) observe(l Ledger) {
	if l.JobSettled {
		t.alone = alonePeriods
	}
	if t.last == nil || t.last.Chain != l.Chain {
		t.last = &l
		return
	}
	// rise raises a total. A lagging copy of the ledger may show an earlier one.
	rise := func(total *uint64, now uint64) float64 {
		by := now - min(now, *total)
		*total += by
		return float64(by)
	}
	inRanges := rise(&t.last.FromOperator, l.FromOperator)
	t.credit = t.credit.plus(work{results: rise(&t.last.Results, l.Results), amount: inRanges})
	t.outside += max(rise(&t.last.Earned, l.Earned)-inRanges, 0)
}

// advance lets time pass. When a period ends, it returns the standing of the results that were due, and the age
// of the oldest.
func (t *tally) advance(elapsed time.Duration, held bool) (s standing, age time.Duration) {
	t.elapsed += elapsed
	if t.elapsed < tallyPeriod {
		return undecided, 0
	}
	if t.alone > 0 {
		t.alone--
		t.credit.amount += t.outside
	}
	t.outside = 0
	age = t.dueAge + t.elapsed
	t.dueAge = age
	if t.due.results >= minUnpaid {
		s = t.judge(held)
		// The tolerated share must not add up over the periods.
		t.credit.results = max(t.credit.results-leastPaid*t.due.results, 0)
		t.credit.amount = max(t.credit.amount-leastPaid*t.due.amount, 0)
		t.due = work{}
	}
	if t.due.results == 0 {
		t.dueAge = t.elapsed
	}
	t.due = t.due.plus(t.current)
	t.current = work{}
	t.elapsed = 0
	// A bonus, or a payment for results that were judged before, must not cover later results.
	t.credit = work{results: min(t.credit.results, t.due.results), amount: min(t.credit.amount, t.due.amount)}
	return s, age
}

// judge compares the due results with the credit. A bonus can hide a short amount, and another operator's
// payments a short count, so it compares both.
func (t *tally) judge(held bool) standing {
	switch {
	case t.credit.amount >= leastPaid*t.due.amount && t.credit.results >= leastPaid*t.due.results:
		return paidInFull
	case held && t.credit.amount == 0:
		return undecided
	}
	return paidShort
}

// pending reports whether enough results await the end of a period.
func (t *tally) pending() bool { return t.due.results+t.current.results >= minUnpaid }

var jobSeed = maphash.MakeSeed()

func hashJob(job string) uint64 { return maphash.String(jobSeed, job) }

// recentJobs holds the hashes of the worker's last maxRecentJobs jobs.
type recentJobs struct {
	hashes []uint64
	oldest int // the index that is replaced next
}

func (r *recentJobs) add(job string) {
	if len(r.hashes) < maxRecentJobs {
		r.hashes = append(r.hashes, hashJob(job))
		return
	}
	r.hashes[r.oldest] = hashJob(job)
	r.oldest = (r.oldest + 1) % maxRecentJobs
}
