// Decides whether the operator deserves more work. gateway/agent/pay/decide.go has the same rules, and explains them.
// Both are tested with gateway/agent/pay/testdata/debts.json.
import { formatUnits, type Price, type Terms } from "./terms";

const megafuel = 1e6;
const maxJobs = 8;
const minUnpaid = 10;
const defaultTimeout = 600_000; // ms, like all times here
const heldFactor = 144;
const firstPause = 60_000;
const lastPause = 3_600_000;

/** priceOf estimates the price of a result, in micro-units. */
function priceOf(price: Price, fuel: number): number {
  return Math.min(Math.max(fuel * price.perMegafuel / megafuel, price.least), price.most);
}

/** Debt compares the worker's results with its earnings. It uses no clock. */
export class Debt {
  terms?: Terms;
  results = 0; // since the last payment or pause
  jobs: string[] = []; // the first and the last of their jobs, at most maxJobs
  private offered = false; // some terms had a price
  private owed = 0;
  private paid = 0;
  private earned = 0n; // the highest Terms.earned so far
  private waited = 0;
  private held = 0;
  private pause = 0;
  private left = 0; // the rest of the pause

  /** record adds a result that the worker has computed, whether or not the operator acknowledges it. */
  record(job: string, fuel: number, minPrice: number): void {
    if (!this.terms?.price) return;
    const price = Math.max(priceOf(this.terms.price, fuel), fuel * minPrice / megafuel);
    this.owed += price * (1 - this.terms.treasuryShare);
    this.results++;
    if (this.jobs.length === maxJobs) this.jobs.splice(maxJobs / 2, 1);
    this.jobs.push(job);
  }

  observe(terms: Terms): void {
    if (this.terms?.chain !== terms.chain) this.earned = terms.earned;
    if (terms.earned > this.earned) {
      this.paid += Number(terms.earned - this.earned);
      this.earned = terms.earned;
    }
    this.terms = terms;
    this.offered ||= terms.price !== undefined;
    if (this.results === 0 || !terms.jobSettled || 2 * this.paid < this.owed) return;
    this.forgetResults();
    this.waited = this.held = this.pause = 0;
  }

  private forgetResults(): void {
    this.left = this.results = this.owed = this.paid = 0;
    this.jobs = [];
  }

  advance(elapsed: number, timeout: number = defaultTimeout): void {
    if (this.left > elapsed) this.left -= elapsed;
    else if (this.left > 0) this.forgetResults();
    else if (this.results < minUnpaid) return;
    else if (this.terms?.held && this.held < heldFactor * timeout) this.held += elapsed;
    else if (this.waited < timeout) this.waited += elapsed;
    else this.left = this.pause = Math.min(Math.max(2 * this.pause, firstPause), lastPause);
  }

  /** objection returns the reason not to work for the operator, or "". */
  objection(minPrice: number): string {
    if (!this.terms || !this.offered) return minPrice ? "The operator states no price, and you set a minimum." : "";
    const { price, funds, fee, escrowed, stalled } = this.terms;
    if (!price) return "The operator has stopped paying: it has withdrawn its price.";
    if (Math.min(price.perMegafuel, price.most) < minPrice) return "The operator's price is below your minimum.";
    if (funds < fee || !escrowed && (stalled || funds - fee < 2 * price.least)) {
      const report = stalled ? " It reports that its payments have stalled." : "";
      return `The operator cannot pay: its account has ${formatUnits(funds)} units.${report}`;
    }
    return this.left > 0 ? "The operator has stopped paying: the ledger shows too little for the latest results." : "";
  }
}
