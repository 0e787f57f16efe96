// Package allowance bounds the number of wrong results that are accepted, regardless of which
// workers are dishonest and how many they are.
//
// An account's balance is its budget: the number of wrong results that may still be accepted. Every
// verdict adds a small amount (the rate) to the balance, up to a maximum (the cap). When the votes
// have decided a job, an unpredictable random draw sends the job to the referee with probability
//
//	caution * value / (caution * value + balance)
//
// where caution is a factor that the policy sets, and value is the job's weight in the budget. If
// the referee detects a wrong result, the account loses balance/caution. The expected cost of a
// wrong result to the account therefore equals its expected gain for the attacker, under every
// strategy. Among any n consecutive jobs, the expected number of accepted wrong results is at most
// cap + rate*n.
//
// The bound assumes that the draw is secret, that the referee is correct, and that every drawn
// check is run. It limits the mean, not the maximum. Each tenant has its own accounts, so an
// attacker who submits jobs refills only the attacker's own budget, not that of other tenants'
// jobs.
//
// With the default caution of 2, a wrong result of value v is checked with probability 2v / (2v + balance), and
// then costs balance/2. It is accepted with probability balance / (2v + balance), and then gains v. The two
// products are equal at any balance. A check that waits for the referee is therefore charged as if the result were
// wrong, and its draw is evaluated again at the head of the queue.
//
// The cap is 40% of the wrong results that one span of the policy allows, and the span's verdicts add the other
// 60%. It is divided among three accounts, for known workers, other workers and disputed jobs, so that exhausting
// one does not affect the others. A known worker's result is accepted without a second replica only while its
// account can hold at least 100 wrong results, and is at least 90% full.
//
// The draws come from a secret key. Its hash is recorded before its first use, and the key itself a day later or at
// the next start. From then on, an audit can repeat every draw.
package allowance

import (
	"fmt"
	"math/bits"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Wrong is the amount, in account units, of one wrong result of a job with value 1.
const Wrong = 1_000_000_000

const perMillion = 1_000_000

// KnownAt is the number of consecutive checks that a worker must pass to count as known.
const KnownAt = 10

// These are the limits and defaults of the allowance settings in a policy. The limits keep every
// sum below 2^63.
const (
	MaxValue       = 1000
	MaxCaution     = 16
	MaxSpan        = uint64(1_000_000_000)
	DefaultSpan    = uint64(1_000_000)
	DefaultCaution = 2

	MaxLookBack     = 1000
	DefaultLookBack = 20
)

// An Account is one budget of wrong results. Its amounts are in billionths of a wrong result; see
// [Wrong].
type Account struct {
	Balance int64 // negative if several wrong results were detected at once
	Cap     int64
	Rate    int64 // amount added to Balance for each verdict of a job with value 1
}

// Earn adds amount to the balance, up to the cap. It is used to credit a verdict, and to refund the
// price of a check that confirmed one.
func (a *Account) Earn(amount int64) { a.Balance = min(a.Cap, a.Balance+amount) }

// Pay deducts the price of a check. It is called before the check runs, so that concurrent checks
// cannot spend the same budget.
func (a *Account) Pay(price int64) { a.Balance -= price }

// Accounts holds the three accounts into which one budget of wrong results is divided. They are
// indexed by [eventv1.Backing], which classifies a verdict by its support: only unknown workers
// agree on it, a known worker (see [KnownAt]) supports it, or the results differed. An attack that
// drains one account does not affect the others.
type Accounts [3]Account

// Of returns the account for verdicts with the given backing.
func (a *Accounts) Of(b eventv1.Backing) *Account {
	if b < 0 || int(b) >= len(a) {
		b = 0
	}
	return &a[b]
}

// Promise returns full accounts that enforce this bound: among any p.Span or more consecutive jobs,
// the expected share of wrong results is at most maxWrong per million. Two fifths of that budget
// are available at once, and the rest is earned verdict by verdict. The caps are scaled by
// part/whole, which is the calling process's share of the deployment.
func Promise(maxWrong uint32, p *eventv1.AllowancePolicy, part, whole int) Accounts {
	span := p.GetSpan()
	if span == 0 {
		span = DefaultSpan
	}
	// upfront is the share of the budget that is available at once, and earned is the share that
	// verdicts add over time. Both are in thousandths, so multiplying by them also converts
	// millionths of a wrong result to account units, which are billionths.
	const upfront, earned = 400, 600
	total := int64(min(uint64(maxWrong), perMillion) * min(span, MaxSpan) * upfront)
	// The accounts for unknown workers and for disputes are small, because disputes are rare and
	// unknown workers should become known soon. With a cap of nine wrong results times the caution,
	// at least one verdict in ten is checked.
	smallCap := min(total/100*15, 9*Wrong*int64(Caution(p)))
	var a Accounts
	for i, capacity := range [...]int64{smallCap, total - 2*smallCap, smallCap} {
		capacity = capacity / int64(max(whole, 1)) * int64(part)
		a[i] = Account{Balance: capacity, Cap: capacity, Rate: int64(maxWrong) * earned}
	}
	return a
}

// LookBack returns the number of earlier verdicts that are checked again when a worker is caught
// with a wrong result. It is the policy's setting, at most MaxLookBack, or the default.
func LookBack(p *eventv1.AllowancePolicy) int {
	if n := p.GetLookBack(); n != 0 {
		return int(min(n, MaxLookBack))
	}
	return DefaultLookBack
}

// Caution returns the policy's caution factor, at most MaxCaution, or the default. A higher factor
// makes checks more likely and each detected wrong result cheaper; see the package comment.
func Caution(p *eventv1.AllowancePolicy) uint32 {
	if c := p.GetCaution(); c != 0 {
		return min(c, MaxCaution)
	}
	return DefaultCaution
}

// Value returns the weight of a wrong result of the job in the budget, from 1 to [MaxValue].
func Value(p *eventv1.JobPolicy) int64 { return int64(min(max(p.GetValue(), 1), MaxValue)) }

// Check reports whether the random draw d selects a job with the given value (see [Value]) for a
// run by the referee before its verdict takes effect. If so, price is the amount that the account
// loses if the verdict proves wrong. checkedPerMillion is the probability with which such a verdict
// is selected. If d is nil or its balance is not positive, every verdict is checked.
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

// Often formats a rate per million for display, as in "one in 20" or "98 in 100". Jobs record this
// text in facts, so it must not change.
func Often(rate uint32) string {
	if rate > perMillion/2 {
		return fmt.Sprintf("%d in 100", (uint64(rate)+5000)/10_000)
	}
	return fmt.Sprintf("one in %d", (perMillion+rate/2)/max(rate, 1))
}
