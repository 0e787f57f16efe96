// Reads the operator's terms and sends payouts. See docs/reference/worker-protocol.md#terms.
import type { Identity } from "./identity";
import { hex, sha256 } from "./signed";
import { type Bytes, encode, join, utf8 } from "./wire";

/** Price is the price of one result, in micro-units. */
export interface Price { perMegafuel: number; least: number; most: number }

/** Terms is the operator's offer and the worker's account. Amounts are in micro-units. */
export interface Terms {
  price: Price | undefined;
  stalled: boolean;
  escrowed: boolean;
  held: boolean;
  chain: string;
  height: bigint;
  validUntil: bigint; // the last block for a transfer that is signed now
  treasuryShare: number;
  fee: bigint;
  funds: bigint; // the operator's balance
  balance: bigint;
  stake: bigint;
  earned: bigint;
  jobSettled: boolean; // the operator has settled one of the jobs in the request
}

const requestTimeout = 15_000; // ms
const transferLife = 100; // blocks

/** fetchTerms returns the terms for a worker's key, or undefined if the operator has no ledger. */
export async function fetchTerms(worker: string, jobs: string[] = []): Promise<Terms | undefined> {
  const query = new URLSearchParams({ worker });
  for (const job of jobs) query.append("job", job);
  const response = await fetch(`/worker/terms?${query}`, { signal: AbortSignal.timeout(requestTimeout) });
  if (response.status === 204 || response.status === 404) return undefined;
  if (!response.ok) throw new Error(`the orchestrator answered with status ${response.status}`);
  const { price, stalled, escrowed, held, ledger } = await response.json();
  const most = Number(price?.most) || Infinity;
  return {
    price: price && { perMegafuel: Number(price.per_megafuel), least: Math.min(Number(price.least) || 1, most), most },
    stalled,
    escrowed,
    held,
    chain: ledger.chain,
    height: BigInt(ledger.height),
    validUntil: BigInt(ledger.height) + BigInt(Math.min(Number(ledger.window), transferLife)),
    treasuryShare: Math.min(Number(ledger.treasury_ppm) / 1e6, 1),
    fee: BigInt(ledger.fee),
    funds: BigInt(ledger.funds),
    balance: BigInt(ledger.balance),
    stake: BigInt(ledger.stake),
    earned: BigInt(ledger.earned),
    jobSettled: ledger.job_settled,
  };
}

export const formatUnits = (micro: bigint): string =>
  `${micro / 1_000_000n}.${String(micro % 1_000_000n).padStart(6, "0")}`.replace(/\.?0{0,6}$/, "");

/** parseAddress returns the key in an address, and throws if the checksum is missing or wrong. */
export async function parseAddress(text: string): Promise<Bytes> {
  const [, digits, checksum] = /^([0-9a-f]{64})-([0-9a-f]{8})$/.exec(text.toLowerCase()) ?? [];
  if (!digits) throw new Error('Enter an address with a checksum, as "shardy ledger address KEY-FILE" prints it.');
  const key = Uint8Array.from(digits.match(/../g)!, (x) => parseInt(x, 16));
  const sum = await sha256(join(utf8("shardy/address/v1\0"), key));
  if (hex(sum.subarray(0, 4)) !== checksum) throw new Error("The address does not match its checksum. Copy it again.");
  return key;
}

/** A Transfer is a signed payout of the whole balance in its basis. */
interface Transfer { basis: Terms; signed: Bytes; block?: bigint }

let latest: Transfer | undefined; // unless the ledger has refused it

/** spends reports whether terms still show the balance of a transfer, which is then not in their block yet. */
function spends({ basis, block }: Transfer, terms: Terms): boolean {
  const fallen = terms.height > basis.height && terms.balance + basis.earned < basis.balance + terms.earned;
  const until = block !== undefined && block > basis.height && block < basis.validUntil ? block : basis.validUntil;
  const invented = terms.height + BigInt(transferLife) < basis.height; // Such a height must not end all payouts.
  return terms.chain === basis.chain && terms.height < until && !invented && !fallen;
}

async function signTransfer(identity: Identity, to: Bytes, terms: Terms): Promise<Transfer> {
  const action = encode([1, encode([1, to], [2, terms.balance - terms.fee])]);
  const salt = "shardy/payout/v1";
  const body = encode([1, terms.chain], [2, identity.publicKey], [3, salt], [4, terms.validUntil], [5, action]);
  const signed = encode([1, body], [2, await identity.sign(join(utf8("shardy/transaction/v1\0"), body))]);
  return { basis: terms, signed };
}

/**
 * transferBalance sends the worker's balance, less the fee, waits until the ledger has executed that, and returns the
 * amount. It signs a balance only once, and repeats an unconfirmed transfer unchanged.
 */
export async function transferBalance(identity: Identity, to: Bytes, terms: Terms): Promise<bigint> {
  const transfer = latest && spends(latest, terms) ? latest : await signTransfer(identity, to, terms);
  latest = transfer;
  transfer.block ??= await submit(transfer.signed);
  return transfer.basis.balance - transfer.basis.fee;
}

/** submit returns the height of the block in which a transaction has succeeded. */
async function submit(signed: Bytes): Promise<bigint> {
  const response = await fetch("/shardy.operator.v1.LedgerService/SubmitTransaction", {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ transaction: btoa(String.fromCharCode(...signed)), waitMs: 10_000 }),
    signal: AbortSignal.timeout(requestTimeout),
  });
  const { receipt, message, height } = await response.json();
  if (receipt?.code === "RECEIPT_CODE_OK") return BigInt(height ?? 0);
  if (receipt) latest = undefined;
  throw new Error(receipt?.detail ?? message ?? "it is not in a block yet");
}
