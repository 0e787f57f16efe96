package browser

import (
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
)

// debtScript returns one character for each minute: "." while the worker works, and "x" while it
// objects. The operator pays all results so far in the minutes that pays selects.
const debtScript = `
import { Debt } from "./debt";
globalThis.minutes = (pays, held) => {
  const price = { perMegafuel: 10, least: 1000, most: Infinity };
  const debt = new Debt();
  let terms = { price, held, treasuryShare: 0, fee: 100n, funds: 1000000n, earned: 0n };
  let worth = 0n, states = "";
  debt.observe(terms);
  for (let minute = 0; minute < 20; minute++) {
    if (!debt.objection(0)) {
      debt.record(20);
      worth += 20000n;
    }
    if (pays(minute)) terms = { ...terms, earned: worth };
    debt.observe(terms);
    debt.advance(60000);
    states += debt.objection(0) ? "x" : ".";
  }
  return states;
};
`

func TestUnpaidTabStopsUntilItIsPaid(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	tab := openScript(t, debtScript)
	for script, want := range map[string]string{
		"minutes(m => true)":        "....................",
		"minutes(m => false)":       "..........x.xx.xxxx.",
		"minutes(m => m > 15)":      "..........x.xx.x....",
		"minutes(m => false, true)": "....................",
	} {
		if got := browsertest.Say[string](tab, script); got != want {
			t.Errorf("%s = %s, want %s", script, got, want)
		}
	}
}
