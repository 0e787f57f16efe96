// Package allowance bounds how many wrong results are accepted, whoever lies and however many do.
//
// An account holds the wrong results that may still be accepted. It earns a little with every verdict. When the votes
// of a job have decided, a draw that nobody could foresee sends the job to the referee with probability
//
//	caution * value / (caution * value + balance)
//
// and a lie that is found costs balance / caution. So a lie gains on average what it costs, for every strategy: of any
// n jobs in a row at most cap + rate*n wrong results are expected to be accepted.
//
// The bound rests on a secret draw, on a referee that is right, and on every drawn check being run. It is a mean, not a
// maximum, and it counts the results of real jobs: who submits jobs of his own refills his own account only, because
// each tenant has one.
package allowance

import (
	"fmt"
	"math/bits"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Wrong is one wrong result of a job of value 1, in the units of an account.
const Wrong = 1_000_000_000

const perMillion = 1_000_000

// KnownAt is how many checks in a row make a worker known.
const KnownAt = 10

// Bounds and defaults of what a policy may say. They keep every sum below 2^63.
const (
	MaxValue       = 1000
	MaxCaution     = 16
	MaxSpan        = uint64(1_000_000_000)
	DefaultSpan    = uint64(1_000_000)
	DefaultCaution = 2

	MaxLookBack     = 1000
	DefaultLookBack = 20
)

// Account is one allowance.
type Account struct {
	Balance int64 // of wrong results; below zero when several lies were found at once
	Cap     int64
	Rate    int64 // earned with a verdict of value 1
}

// Earn credits a verdict, or returns the price of a check that confirmed one.
func (a *Account) Earn(amount int64) { a.Balance = min(a.Cap, a.Balance+amount) }

// Pay takes the price of a check before it runs, so that checks which overlap cannot spend the same allowance.
func (a *Account) Pay(price int64) { a.Balance -= price }

// Accounts are those of one promise, by who stands behind a verdict: who spends one leaves the others full.
type Accounts [3]Account

// Of is the account that answers for a verdict.
func (a *Accounts) Of(b eventv1.Backing) *Account {
	if b < 0 || int(b) >= len(a) {
		b = 0
	}
	return &a[b]
}

// Promise makes full accounts that keep a promise: of any span jobs, or more, at most maxWrong in a million are expected
// to be wrong. Two fifths of that may come at once, the rest is earned verdict by verdict. part of whole says how much
// of the promise is this process's.
func Promise(maxWrong uint32, p *eventv1.AllowancePolicy, part, whole int) Accounts {
	span := p.GetSpan()
	if span == 0 {
		span = DefaultSpan
	}
	const upfront, earned = 400, 600 // thousandths of a promise; Wrong / perMillion = 1000
	total := int64(min(uint64(maxWrong), perMillion) * min(span, MaxSpan) * upfront)
	// Disputes are few, and strangers are to become known soon: an account of nine wrong results has one verdict in ten
	// checked at least.
	smallCap := min(total/100*15, 9*Wrong*int64(Caution(p)))
	var a Accounts
	for i, capacity := range [...]int64{smallCap, total - 2*smallCap, smallCap} {
		capacity = capacity / int64(max(whole, 1)) * int64(part)
		a[i] = Account{Balance: capacity, Cap: capacity, Rate: int64(maxWrong) * earned}
	}
	return a
}

// LookBack is how many verdicts of a caught worker are checked again: the policy's number, or the default.
func LookBack(p *eventv1.AllowancePolicy) int {
	if n := p.GetLookBack(); n != 0 {
		return int(min(n, MaxLookBack))
	}
	return DefaultLookBack
}

// Caution is the policy's, or the default.
func Caution(p *eventv1.AllowancePolicy) uint32 {
	if c := p.GetCaution(); c != 0 {
		return min(c, MaxCaution)
	}
	return DefaultCaution
}

// Value is what a wrong result of a job counts for.
func Value(p *eventv1.JobPolicy) int64 { return int64(min(max(p.GetValue(), 1), MaxValue)) }

// Check reports whether the referee runs the job before its verdict counts, what the account pays if the verdict is
// wrong, and how many in a million verdicts like this one are checked. Without a draw every verdict is.
func Check(d *eventv1.Draw, value int64) (check bool, price int64, checkedPerMillion uint32) {
	balance := uint64(max(d.GetBalance(), 0))
	if d == nil || balance == 0 {
		return true, 0, perMillion
	}
	caution := uint64(min(max(d.Caution, 1), MaxCaution))
	stake := caution * uint64(value) * Wrong
	sum := stake + balance
	hi, lo := bits.Mul64(stake, perMillion)
	share, _ := bits.Div64(hi, lo, sum)
	if at, _ := bits.Mul64(d.Number, sum); at >= stake {
		return false, 0, max(uint32(share), 1)
	}
	return true, int64((balance + caution - 1) / caution), max(uint32(share), 1)
}

// Often says for people how many in a million it is: "one in 20", "98 in 100".
func Often(rate uint32) string {
	if rate > perMillion/2 {
		return fmt.Sprintf("%d in 100", (uint64(rate)+5000)/10_000)
	}
	return fmt.Sprintf("one in %d", (perMillion+rate/2)/max(rate, 1))
}
