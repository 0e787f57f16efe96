// Stores the receipts that orchestrators have signed for this worker. The exported file can be read
// with `shardy worker receipts --receipts-dir FILE`. Each entry is a length, a CRC-32C and an
// encoded KeptReceipt.
import type { Rejected, Settled } from "./protocol";
import { bigEndian } from "./signed";
import { withStore } from "./store";
import { type Bytes, encode } from "./wire";

/** Beyond this number, the oldest receipts are deleted. */
const maxReceipts = 10_000;

export type Receipt =
  | { recorded: Bytes }
  | { refused: Settled; job: string; slot: number }
  | { handleRejected: Rejected };

/** storeReceipt stores a receipt. The caller must have verified its signature. */
export async function storeReceipt(orchestrator: Bytes, worker: Bytes, r: Receipt): Promise<void> {
  const body = encode(
    [1, orchestrator], [2, worker], [3, BigInt(Date.now()) * 1000n],
    "recorded" in r ? [4, r.recorded] : "refused" in r ? [5, encode([1, r.refused.raw], [2, r.job], [3, r.slot])] : [6, r.handleRejected.raw],
  );
  await withStore("receipts", "readwrite", (s) => {
    const added = s.add(body);
    added.onsuccess = () => {
      s.delete(IDBKeyRange.upperBound(Number(added.result) - maxReceipts));
    };
    return added;
  });
}

export const count = (): Promise<number> => withStore("receipts", "readonly", (s) => s.count());

const crcTable = Uint32Array.from({ length: 256 }, (_, n) => {
  for (let i = 0; i < 8; i++) n = n & 1 ? (n >>> 1) ^ 0x82f63b78 : n >>> 1;
  return n;
});

function crc32c(data: Bytes): number {
  let sum = ~0;
  for (const b of data) sum = crcTable[(sum ^ b) & 255]! ^ (sum >>> 8);
  return ~sum >>> 0;
}

/** exportFile returns all stored receipts as one file, oldest first. */
export async function exportFile(): Promise<Blob> {
  const all: Bytes[] = await withStore("receipts", "readonly", (s) => s.getAll());
  return new Blob(all.flatMap((b) => [bigEndian(b.length, 4), bigEndian(crc32c(b), 4), b]));
}
