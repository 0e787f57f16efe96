// Decides whether the operator deserves more work. The Go package gateway/x/pay explains the rules.
// A tab has one operator, so all of its earnings count for that operator.
import { formatUnits, type Terms } from "./terms";

const minUnpaid = 10;
const timeout = 600_000; // ms, like all times here
const heldTimeout = 144 * timeout;
const firstPause = 60_000;
const lastPause = 3_600_000;

/** Debt compares the worker's results with its earnings. It uses no clock. */
export class Debt {
  terms?: Terms;
  results = 0; // since the last payment or pause
  private offered = false; // some terms had a price
  private owed = 0;
  private paid = 0;
  private waited = 0;
  private held = 0;
  private pause = 0;
  private left = 0; // the rest of the pause

  /** record adds results that the operator has accepted, at its least price. */
  record(results: number): void {
    if (!this.terms?.price) return;
    this.results += results;
    this.owed += results * this.terms.price.least * (1 - this.terms.treasuryShare);
  }

  observe(terms: Terms): void {
    this.paid += Math.max(0, Number(terms.earned - (this.terms ?? terms).earned));
    this.terms = terms;
    this.offered ||= terms.price !== undefined;
    if (this.results === 0 || 2 * this.paid < this.owed) return;
    // Results usually earn more than the least price, so a surplus must not cover later results.
    this.paid = this.results = this.owed = 0;
    this.waited = this.held = this.pause = this.left = 0;
  }

  advance(elapsed: number): void {
    if (this.left > elapsed) this.left -= elapsed;
    else if (this.left > 0) this.left = this.results = this.owed = this.paid = 0;
    else if (this.results < minUnpaid) return;
    else if (this.terms?.held && this.held < heldTimeout) this.held += elapsed;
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
      return `The operator cannot pay: its account has ${formatUnits(funds)} units.`;
    }
    return this.left > 0 ? "The operator has stopped paying: the ledger shows too little for the latest results." : "";
  }
}
