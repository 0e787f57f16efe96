// Package pay is a worker's side of payment. It reads an operator's terms, decides whether the operator
// deserves more work, and forwards the worker's balance to a payout account.
//
// A payout is an ordinary transfer that the worker signs. The ledger therefore needs no rule for it,
// and stake, bonus and penalties stay with the worker's own key.
//
// With a genesis, every value that comes from the ledger is verified against the validators'
// signatures. Without one, these values are those of the operator's copy of the ledger.
//
// Stress jobs and wrong results count as unpaid. While the operator reports a run with a bound, the worker waits 144
// times its usual timeout. An operator may pay for new work although an old debt remains, so a worker that has stopped
// tries new tasks after pauses that grow from a minute to an hour.
//
// # Audits
//
// A range settlement states only a sum for each worker, and the operator keeps the verdicts behind it for as little
// as 15 minutes. The worker therefore compares its results with its pay every two minutes. If more than a tenth is
// missing, it reads the verdicts of the latest ranges, and keeps the pages that omit or underpay it. With its receipts
// and a block from any node, those make an offline proof. If the operator does not serve them, its payments are
// overdue until it does, or until it pays two periods in a row in full. A worker that is paid in full reads nothing.
//
// Some cheating remains unprovable. The ledger cannot tell withheld verdicts from lost ones, so a worker can only stop.
// No verdict shows that a job was left out of every range, or that its price is below the offer. An operator can
// state a forfeit or a restore that did not happen.
//
// Other cheating is provable, but only by a check of the receipts while the operator still serves the verdicts. That
// applies to a shortfall below a tenth, to one of less than a period's pay during a long run, and to ranges beyond the
// limits of an audit: 48 MiB, and 1 KiB a second on average. It also applies to a worker that ends within four minutes
// of its results, and to browser tabs, which make no audits.
//
// This package is not offered to other programs, and may change in any release.
package pay

import (
	"fmt"
	"strconv"
	"strings"
)

// Path is the route of the terms. Its parameters are worker (a key in hex), job (up to MaxJobs times)
// and validators, which asks for proofs and states the version of the validator set that the caller
// knows. With ranges=1, the proofs include Ledger.FromOperator.
// An orchestrator without a ledger answers with status 204.
const Path = "/worker/terms"

// MaxJobs is the number of jobs that one request may ask about.
const MaxJobs = 8

const million = 1_000_000

// Terms is an operator's offer, with the part of the ledger that concerns one worker. All amounts are
// in micro-units.
type Terms struct {
	Operator []byte  `json:"operator"`        // the key of the paying account
	Price    *Price  `json:"price,omitempty"` // nil if the operator only follows the ledger
	Stalled  bool    `json:"stalled"`         // payments wait for funds or for a halted ledger, or have failed
	Escrowed bool    `json:"escrowed"`        // open jobs may have escrows, which the balance does not include
	Held     bool    `json:"held"`            // payments wait for the end of a run with a bound
	Ledger   Ledger  `json:"ledger"`
	Proofs   *Proofs `json:"proofs,omitempty"`
}

// Ledger holds the values that proofs can confirm.
type Ledger struct {
	Chain       string `json:"chain"`
	Height      uint64 `json:"height,string"`
	Fee         uint64 `json:"fee,string"`
	Window      uint64 `json:"window,string"` // the longest life of a transaction, in blocks
	TreasuryPPM uint64 `json:"treasury_ppm,string"`
	Funds       uint64 `json:"funds,string"` // the operator's balance, or 0 if it is barred from paying
	Balance     uint64 `json:"balance,string"`
	Stake       uint64 `json:"stake,string"` // includes stake that is being withdrawn
	Earned      uint64 `json:"earned,string"`
	Results     uint64 `json:"results,string"` // the number of results that all operators have paid
	JobSettled  bool   `json:"job_settled"`    // the operator has settled one of the jobs in the request
	// FromOperator is the part of Earned that this operator has paid in ranges.
	FromOperator uint64 `json:"from_operator,string"`
}

// Price is the price of one agreeing result, before the stake bonus and the treasury's share.
type Price struct {
	PerMegafuel uint64 `json:"per_megafuel"`
	Least       uint64 `json:"least"`
	Most        uint64 `json:"most"` // 0 means no limit
}

// of estimates the price of a result. It uses floating point so that no offer can cause an overflow.
func (p Price) of(fuel uint64) float64 {
	price := max(float64(fuel)*float64(p.PerMegafuel)/million, float64(p.Least), 1)
	if p.Most > 0 {
		return min(price, float64(p.Most))
	}
	return price
}

func (p Price) String() string {
	text := fmt.Sprintf("%d micro-units per megafuel, at least %d", p.PerMegafuel, max(p.Least, 1))
	if p.Most > 0 {
		text += fmt.Sprintf(" and at most %d", p.Most)
	}
	return text + " per result"
}

// FormatUnits formats micro-units as units.
func FormatUnits(micro uint64) string {
	text := strconv.FormatUint(micro/million, 10)
	if part := micro % million; part > 0 {
		text += "." + strings.TrimRight(fmt.Sprintf("%06d", part), "0")
	}
	return text
}
