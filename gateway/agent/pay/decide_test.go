package pay

import (
	"encoding/json"
	"os"
	"testing"
	"time"
)

// A debtCase is an entry of testdata/debts.json, which explains the fields.
type debtCase struct {
	Name, Want string
	Pays       []int64
	Unsettled  bool
	MinPrice   uint64 `json:"min_price"`
	Terms      json.RawMessage
}

func (c debtCase) play(terms Terms) (states string) {
	d := debt{policy: Policy{MinPrice: c.MinPrice, Timeout: DefaultTimeout}}
	d.observe(new(terms))
	for minute := range len(c.Want) {
		if d.objection() == "" {
			for range 20 {
				d.record("job", 1000*million)
			}
		}
		terms.Ledger.Earned += uint64(c.Pays[min(minute, len(c.Pays)-1)])
		terms.Ledger.JobSettled = !c.Unsettled && len(d.jobs) > 0
		d.observe(new(terms))
		d.advance(time.Minute)
		if d.objection() == "" {
			states += "."
		} else {
			states += "x"
		}
	}
	return states
}

func TestSharedDebtCases(t *testing.T) {
	decode := func(data []byte, into any) {
		if err := json.Unmarshal(data, into); err != nil {
			t.Fatal(err)
		}
	}
	data, err := os.ReadFile("testdata/debts.json")
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Terms json.RawMessage
		Cases []debtCase
	}
	decode(data, &file)
	for _, c := range file.Cases {
		var terms Terms
		decode(file.Terms, &terms)
		if c.Terms != nil {
			decode(c.Terms, &terms)
		}
		if got := c.play(terms); got != c.Want {
			t.Errorf("%s: got %s, want %s", c.Name, got, c.Want)
		}
	}
}

// Another operator of the ledger pays in full, so only the ranges show how much this one pays.
func TestRangesShowEachOperatorsPay(t *testing.T) {
	for pay, overdue := range map[uint64]bool{100_000: false, 99_000: true} {
		terms := Terms{Price: &Price{PerMegafuel: 10}, Ledger: Ledger{Chain: "lab", Funds: million, FromOperator: million}}
		d := debt{policy: Policy{Timeout: DefaultTimeout}}
		d.observe(new(terms))
		for range 11 {
			for range 20 {
				d.record("job", 1000*million)
			}
			terms.Ledger.Earned += million
			terms.Ledger.FromOperator += pay
			d.observe(new(terms))
			d.advance(time.Minute)
		}
		if got := d.objection(); (got != "") != overdue {
			t.Errorf("%d of 200,000 micro-units a minute: objection %q", pay, got)
		}
	}
}
