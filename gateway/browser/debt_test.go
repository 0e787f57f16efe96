package browser

import (
	"bytes"
	"os/exec"
	"testing"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// debtScript plays the native worker's cases, and prints those that differ.
const debtScript = `
import { Debt } from "./debt";
import { fetchTerms } from "./terms";
import { cases, terms } from "../../agent/pay/testdata/debts.json";

for (const c of cases) {
  const price = { ...terms.price, ...c.terms?.price };
  const ledger = { ...terms.ledger, ...c.terms?.ledger };
  globalThis.fetch = async (url: string): Promise<Response> => {
    const jobs = new URLSearchParams(url).getAll("job").length;
    ledger.job_settled = !c.unsettled && jobs > 0;
    return Response.json({ ...c.terms, price, ledger }, { status: jobs > 8 ? 400 : 200 });
  };
  const minPrice = c.min_price ?? 0;
  const debt = new Debt();
  let states = "";
  debt.observe(await fetchTerms("key"));
  for (let minute = 0; minute < c.want.length; minute++) {
    for (let n = 0; n < 20 && !debt.objection(minPrice); n++) debt.record("job", 1e9, minPrice);
    ledger.earned = String(Number(ledger.earned) + (c.pays[minute] ?? c.pays.at(-1)));
    debt.observe(await fetchTerms("key", debt.jobs));
    debt.advance(60_000);
    states += debt.objection(minPrice) ? "x" : ".";
  }
  if (states === c.want) continue;
  console.log(c.name + ": got " + states + ", want " + c.want);
  process.exitCode = 1;
}
`

func TestSharedDebtCases(t *testing.T) {
	soaktest.SkipShort(t)
	runInNode(t, debtScript)
}

// payoutScript counts the different transactions that a sequence of payouts submits.
const payoutScript = `
import { transferBalance } from "./terms";

const key = new Uint8Array(32);
const identity = { publicKey: key, sign: async () => key };
const confirmed = { receipt: { code: "RECEIPT_CODE_OK" }, height: "13" };
const sent = new Set();
for (const [name, height, balance, earned, answer, want] of [
  ["not in a block yet", 10n, 500n, 500n, {}, 1],
  ["repeated after further earnings", 11n, 600n, 600n, confirmed, 1],
  ["a member that lags", 12n, 600n, 600n, confirmed, 1],
  ["the next balance, which is refused", 13n, 100n, 600n, { receipt: { code: "RECEIPT_CODE_EXPIRED" } }, 2],
  ["after the refusal", 14n, 100n, 600n, {}, 3],
  ["an invented height", 9000n, 100n, 600n, confirmed, 4],
  ["the real height, and an invented block", 200n, 100n, 600n, { ...confirmed, height: "9000" }, 5],
  ["after that transfer has expired", 300n, 100n, 600n, {}, 6],
]) {
  globalThis.fetch = async (_: string, request: RequestInit): Promise<Response> => {
    sent.add(request.body);
    return Response.json(answer);
  };
  const terms = { chain: "c", fee: 1n, height, validUntil: height + 100n, balance, earned };
  await transferBalance(identity, key, terms).catch(() => {});
  if (sent.size !== want) throw new Error(name + ": " + sent.size + " transfers, want " + want);
}
`

func TestBalanceIsSignedOnce(t *testing.T) { runInNode(t, payoutScript) }

// unpaidTabScript runs the page's section on payment in simulated time, for an operator that never pays.
const unpaidTabScript = `
import { Payment } from "./payment";
import { terms } from "../../agent/pay/testdata/debts.json";

let now = 0, requests = 0, onTimer;
const nextTimer = () => new Promise((resolve) => onTimer = resolve);
const define = (name, value) => Object.defineProperty(globalThis, name, { value });
define("performance", { now: () => now });
define("setTimeout", (wake, delay) => onTimer({ wake, delay }));
define("addEventListener", () => {});
define("document", { getElementById: () => ({}) });
define("localStorage", { getItem: (name) => name === "shardy pay-timeout" ? "40000" : null, setItem() {} });
define("fetch", async () => {
  requests++;
  return { ok: true, status: 200, json: async () => terms, text: async () => JSON.stringify(terms) };
});

let timer = nextTimer();
const payment = new Payment({ name: "key" }, { inPool: () => false, onChange() {} });
async function requestsIn(seconds) {
  await timer;
  requests = 0;
  for (const end = now + 1000 * seconds; now < end; await timer) {
    const { wake, delay } = await timer;
    now += delay;
    timer = nextTimer();
    wake();
  }
  return requests;
}
function expect(name, got, want) {
  if (got !== want) throw new Error(name + ": got " + got + ", want " + want);
}

await requestsIn(10);
expect("requests of an idle tab", await requestsIn(600), 10);
payment.record("job", 1000000000n);
expect("requests just after a result", await requestsIn(20), 4);
await requestsIn(120);
expect("requests while a payment stays out", await requestsIn(600), 20);
for (let n = 0; n < 10; n++) payment.record("job", 1000000000n);
await requestsIn(39);
expect("objection before the timeout", payment.stopReason, "");
await requestsIn(3);
expect("objection after the timeout", payment.stopReason.includes("stopped paying"), true);
`

func TestUnpaidTabPollsLessOftenAndStopsAtItsTimeout(t *testing.T) { runInNode(t, unpaidTabScript) }

// runInNode runs TypeScript that imports the worker's source, and fails the test unless it succeeds.
func runInNode(t *testing.T, script string) {
	soaktest.Need(t, soaktest.Programs("node"))
	t.Parallel()
	source := &api.StdinOptions{Contents: script, ResolveDir: "src", Loader: api.LoaderTS}
	node := exec.CommandContext(t.Context(), "node", "--input-type=module")
	node.Stdin = bytes.NewReader(bundle(t, api.BuildOptions{Stdin: source, Format: api.FormatESModule}))
	if out, err := node.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
}
