// The page's section on payment: the price, the balance, the owner's conditions and the payouts.
import { Debt } from "./debt";
import { type Identity, loadIdentity } from "./identity";
import { fetchTerms, formatUnits, parseAddress, type Terms, transferBalance } from "./terms";
import { element, setText } from "./view";

/** The names in localStorage. The headless worker also writes the first four. */
const stored = {
  payout: "shardy payout",
  minPrice: "shardy min-price",
  volunteer: "shardy volunteer",
  timeout: "shardy pay-timeout", // in milliseconds
  funded: "shardy funded key", // the last key that was seen with money
};

const tick = 1000; // ms, like all times here
// While a payment is expected, the terms are read at an interval that grows to lastBusyInterval.
const firstBusyInterval = 5000;
const lastBusyInterval = 30_000;
const idleInterval = 60_000;
const firstPayoutInterval = 10_000;
const lastPayoutInterval = 1_800_000;

/** PaidWorker is the part of the worker that payment depends on. */
export interface PaidWorker {
  /** inPool reports whether the worker computes for a pool, whose work is never paid. */
  inPool(): boolean;
  /** onChange is called when Payment.stopReason has changed. */
  onChange(): void;
}

export class Payment {
  /** stopReason says why the worker must take no tasks, or is "". */
  stopReason = "Reading the operator's terms.";
  private readonly debt = new Debt();
  private fetchedAt = -Infinity;
  private busySince = 0; // the last time at which no payment was expected, or the reason to stop changed
  private changing = false; // the last request failed, or the balance has just changed
  private payoutAt = 0; // the earliest time of the next payout
  private payoutInterval = firstPayoutInterval;
  private payoutWanted = false; // the user has asked for a payout now

  constructor(private readonly identity: Identity, private readonly worker: PaidWorker) {
    this.showChoices();
    addEventListener("storage", () => this.showChoices()); // another tab has changed them
    element("save-payment").onclick = () => this.saveChoices().then(
      () => setText("payment-error", ""),
      (e: Error) => setText("payment-error", `Nothing was saved. ${e.message}`),
    );
    void this.run();
  }

  private showChoices(): void {
    element<HTMLInputElement>("payout").value = localStorage.getItem(stored.payout) ?? "";
    element<HTMLInputElement>("min-price").value = localStorage.getItem(stored.minPrice) ?? "0";
    element<HTMLInputElement>("volunteer").checked = localStorage.getItem(stored.volunteer) === "true";
  }

  private async saveChoices(): Promise<void> {
    const payout = element<HTMLInputElement>("payout").value.trim().toLowerCase();
    const minPrice = element<HTMLInputElement>("min-price").value.trim();
    const volunteer = element<HTMLInputElement>("volunteer").checked;
    if (payout) await parseAddress(payout);
    if (payout.startsWith(this.identity.name)) throw new Error("This is the address of the worker's own key.");
    if (!/^\d{0,15}$/.test(minPrice)) throw new Error("The minimum price must be a whole number.");
    if (volunteer && Number(minPrice)) throw new Error("A volunteer cannot have a minimum price.");
    localStorage.setItem(stored.payout, payout);
    localStorage.setItem(stored.minPrice, minPrice);
    localStorage.setItem(stored.volunteer, String(volunteer));
    setText("payout-state", "Saved.");
    this.payoutWanted = true;
  }

  private async run(): Promise<never> {
    for (let last = performance.now(); ;) {
      const now = performance.now();
      const busy = this.debt.results > 0 || this.changing || this.stopReason;
      if (!busy) this.busySince = now;
      const busyInterval = Math.min(Math.max((now - this.busySince) / 4, firstBusyInterval), lastBusyInterval);
      if (this.payoutWanted || now - this.fetchedAt >= (busy ? busyInterval : idleInterval)) await this.refresh(now);
      this.debt.advance(now - last, Number(localStorage.getItem(stored.timeout)) || undefined);
      last = now;
      this.decide();
      await new Promise((resolve) => setTimeout(resolve, tick));
    }
  }

  /** record notes a result that the worker has computed. */
  record(job: string, fuel: bigint): void {
    if (!this.worker.inPool()) this.debt.record(job, Number(fuel), Number(localStorage.getItem(stored.minPrice)));
  }

  private async refresh(now: number): Promise<void> {
    const wanted = this.payoutWanted;
    this.payoutWanted = false;
    this.fetchedAt = now;
    let terms: Terms | undefined;
    try {
      terms = await fetchTerms(this.identity.name, this.debt.jobs);
    } catch (e) {
      this.changing = true;
      return setText("price", `The price and the balance cannot be read at the moment: ${e}`);
    }
    this.changing = terms?.balance !== this.debt.terms?.balance;
    showTerms(terms);
    if (!terms) return;
    this.debt.observe(terms);
    if (terms.balance + terms.stake > 0n) localStorage.setItem(stored.funded, this.identity.name);
    if (wanted || now >= this.payoutAt && terms.balance >= 10n * terms.fee) await this.payOut(terms, now);
  }

  private async payOut(terms: Terms, now: number): Promise<void> {
    const address = localStorage.getItem(stored.payout);
    if (!address || address.startsWith(this.identity.name) || terms.balance <= terms.fee) return;
    this.payoutAt = now + this.payoutInterval;
    this.payoutInterval = Math.min(2 * this.payoutInterval, lastPayoutInterval);
    try {
      const amount = await transferBalance(this.identity, await parseAddress(address), terms);
      setText("payout-state", `Sent ${formatUnits(amount)} units to the payout address.`);
      this.fetchedAt = -Infinity;
    } catch (e) {
      setText("payout-state", `The payout is not confirmed, and will be tried again: ${e}`);
    }
  }

  private decide(): void {
    const debt = this.worker.inPool() ? new Debt() : this.debt;
    const objection = debt.objection(Number(localStorage.getItem(stored.minPrice)));
    setText("objection", objection || (this.worker.inPool() ? "The work of a pool is not paid." : ""));
    const reason = localStorage.getItem(stored.volunteer) === "true" ? "" : objection;
    if (reason === this.stopReason) return;
    this.stopReason = reason;
    if (reason) element<HTMLDetailsElement>("payment").open = true; // It has the settings that end the pause.
    this.busySince = performance.now();
    this.worker.onChange();
  }

  /** confirmKeyLoss reports whether the stored key may be deleted. It asks the user if the key may hold money. */
  async confirmKeyLoss(): Promise<boolean> {
    const warning = await this.describeLoss();
    return !warning || confirm(`${warning} Unless you have this key as a file, deleting it loses that money for ever. ` +
      "To keep the balance, cancel and save a payout address first. Delete the key?");
  }

  private async describeLoss(): Promise<string> {
    const { name } = await loadIdentity(); // another tab may have replaced this tab's key
    const unknown = "The current key may hold money, but its balance cannot be read at the moment.";
    try {
      const terms = await fetchTerms(name);
      if (!terms) return localStorage.getItem(stored.funded) === name ? unknown : "";
      if (terms.balance + terms.stake > 0n) {
        return `The current key holds ${formatUnits(terms.balance)} units and a stake of ${formatUnits(terms.stake)}.`;
      }
      return this.debt.results > 0 || terms.held || terms.stalled ? "The current key may still be owed money." : "";
    } catch {
      return unknown;
    }
  }
}

function showTerms(terms: Terms | undefined): void {
  element("money").hidden = !terms;
  for (const name of ["balance", "earned", "stake"] as const) setText(name, formatUnits(terms?.[name] ?? 0n));
  if (!terms?.price) return setText("price", "This operator does not pay for work.");
  const { perMegafuel, least, most } = terms.price;
  const limits = `at least ${least}${most < Infinity ? ` and at most ${most}` : ""} per result`;
  const held = terms.held ? " Some payments wait for the end of a run." : "";
  setText("price", `The operator offers ${perMegafuel} micro-units per megafuel, ${limits}.${held}`);
}
