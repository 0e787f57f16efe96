package dashboard

import (
	"fmt"
	"strconv"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// supplyBar shows the distribution of the money supply as a stacked bar with a legend.
type supplyBar struct {
	Total    string
	Micro    string // total in micro-units
	Parts    []supplyPart
	Balanced bool // whether the parts add up to the total
	Summary  string
}

// supplyPart is one category of the supply, such as balances or stakes.
type supplyPart struct {
	Name, Class, Amount, Micro, Share, Meaning string
	X, Width                                   float64 // in percent of the bar
}

// minSupplyPartWidth is the minimum width in percent of a non-empty part, which keeps small parts
// visible.
const minSupplyPartWidth = 1.2

func newSupplyBar(s *ledgerv1.Supply) supplyBar {
	b := supplyBar{Total: formatMoney(s.GetTotal()), Micro: formatCount(s.GetTotal())}
	parts := []struct {
		name, class, meaning string
		n                    uint64
	}{
		{"Balances", "balances", "available to spend", s.GetBalances()},
		{"Stakes", "stakes", "locked as collateral, including unbonding stake", s.GetStakes()},
		{"Escrows", "escrows", "locked for jobs", s.GetEscrows()},
		{"Frozen", "frozen", "penalties in their appeal period", s.GetPenalties()},
		{"Treasury", "treasury", "fees and its share of payments", s.GetTreasury()},
		{"Burned", "burned", "permanently destroyed", s.GetBurned()},
	}
	sum, wide := uint64(0), 0.0
	total := float64(max(s.GetTotal(), 1))
	for _, p := range parts {
		sum += p.n
		part := supplyPart{Name: p.name, Class: p.class, Meaning: p.meaning, Amount: formatMoney(p.n), Micro: formatCount(p.n), Share: shareText(float64(p.n) / total)}
		if p.n > 0 {
			part.Width = max(minSupplyPartWidth, 100*float64(p.n)/total)
		}
		wide += part.Width
		b.Parts = append(b.Parts, part)
	}
	x := 0.0
	for i := range b.Parts {
		p := &b.Parts[i]
		if wide > 0 {
			p.Width *= 100 / wide
		}
		p.X = x
		x += p.Width
		if p.Width > 0 {
			b.Summary += fmt.Sprintf("%s %s. ", p.Name, p.Share)
		}
	}
	b.Balanced = sum == s.GetTotal()
	return b
}

// shareText formats a fraction as a percentage. A non-zero fraction is never shown as zero.
func shareText(part float64) string {
	switch p := 100 * part; {
	case p == 0:
		return "0 %"
	case p < 0.01:
		return "< 0.01 %"
	case p < 1:
		return strconv.FormatFloat(p, 'f', 2, 64) + " %"
	default:
		return strconv.FormatFloat(p, 'f', 1, 64) + " %"
	}
}
