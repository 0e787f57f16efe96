package pay

import (
	"crypto/ed25519"
	"errors"
	"testing"
)

// A balance of 5,000 is forwarded at height 200. Another operator then shows its own view of the ledger.
func TestBalanceIsSignedOnlyOnce(t *testing.T) {
	view := func(height, balance, earned uint64) Ledger {
		return Ledger{Chain: "lab", Fee: 100, Window: 600, Height: height, Balance: balance, Earned: earned}
	}
	for name, c := range map[string]struct {
		block  uint64 // that of the first transfer; 0 if it is not confirmed
		second Ledger
		want   string
	}{
		"the same block":           {block: 203, second: view(200, 5000, 5000), want: "nothing"},
		"an earlier block":         {block: 203, second: view(199, 4000, 4000), want: "nothing"},
		"just before the transfer": {block: 203, second: view(202, 6000, 6000), want: "nothing"},
		"new earnings":             {block: 203, second: view(203, 5000, 10000), want: "a new transfer"},
		"a gift":                   {block: 203, second: view(204, 9000, 5000), want: "a new transfer"},
		"an invented first height": {block: 203, second: view(7, 5000, 5000), want: "a new transfer"},
		"an invented block":        {block: 1e9, second: view(300, 5000, 5000), want: "a new transfer"},
		"still pending":            {second: view(201, 6000, 6000), want: "the same transfer"},
		"a lost confirmation":      {second: view(205, 7000, 12000), want: "a new transfer"},
		"expired":                  {second: view(300, 5000, 5000), want: "a new transfer"},
	} {
		w := &Wallet{Key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), Payout: make([]byte, 32)}
		var first string
		_, _ = w.forward(view(200, 5000, 5000), func(signed []byte) (uint64, error) {
			first = string(signed)
			if c.block == 0 {
				return 0, errors.New("no answer")
			}
			return c.block, nil
		})
		// A payout on another ledger must not make the wallet forget the first.
		_, _ = w.forward(Ledger{Chain: "other", Balance: 1}, func([]byte) (uint64, error) { return 1, nil })
		got := "nothing"
		_, err := w.forward(c.second, func(signed []byte) (uint64, error) {
			got = "a new transfer"
			if string(signed) == first {
				got = "the same transfer"
			}
			return c.second.Height + 1, nil
		})
		if got != c.want || err != nil {
			t.Errorf("%s: submitted %s, want %s: %v", name, got, c.want, err)
		}
	}
}
