// The byte strings that are signed in the worker protocol. See docs/reference/worker-protocol.md#signatures.
import type { Assign, Result } from "./protocol";
import { type Bytes, join, utf8 } from "./wire";

export const hex = (b: Bytes): string => Array.from(b, (x) => x.toString(16).padStart(2, "0")).join("");

export const sha256 = async (data: Bytes): Promise<Bytes> => new Uint8Array(await crypto.subtle.digest("SHA-256", data));

export const bytesEqual = (a: Bytes, b: Bytes): boolean => a.length === b.length && a.every((x, i) => x === b[i]);

/** bigEndian encodes n as size bytes, most significant first. */
export function bigEndian(n: number | bigint, size: number): Bytes {
  const out = new Uint8Array(size);
  let rest = BigInt(n);
  for (let i = size - 1; i >= 0; i--, rest >>= 8n) out[i] = Number(rest & 255n);
  return out;
}

const tag = (name: string): Bytes => utf8(`shardy/${name}/v1\0`);

export const helloText = (nonce: Bytes, server: Bytes, key: Bytes): Bytes => join(tag("hello"), nonce, server, key);

export const recordedText = (body: Bytes): Bytes => join(tag("recorded"), body);

export const refusedText = (key: Bytes, token: bigint, reason: number, at: bigint): Bytes =>
  join(tag("refused"), key, bigEndian(token, 8), bigEndian(reason, 4), bigEndian(at, 8));

export const rejectedText = async (key: Bytes, reason: number, at: bigint, detail: string): Promise<Bytes> =>
  join(tag("rejected"), key, bigEndian(reason, 4), bigEndian(at, 8), await sha256(utf8(detail)));

/** sealedRecordTag precedes the key in a request for the worker's record. */
export const sealedRecordTag = (): Bytes => tag("sealed-record");

/** checksum returns the digest that verdicts compare. output is the SHA-256 of the result's output. */
export const checksum = (r: Result, output: Bytes): Promise<Bytes> => sha256(join(bigEndian(r.status, 1), bigEndian(r.fuel, 8), output));

/**
 * resultText returns the bytes that a worker signs for a result. output is the SHA-256 of the
 * result's output.
 */
export async function resultText(a: Assign, r: Result, output: Bytes): Promise<Bytes> {
  const job = utf8(a.job);
  const input = a.shared.length ? await sha256(join(tag("shared"), ...a.shared.map((s) => s.sha256), a.inputSum)) : a.inputSum;
  return join(
    tag("result"), bigEndian(job.length, 2), job, bigEndian(a.slot, 4), bigEndian(a.token, 8), a.module, input, bigEndian(r.status, 1),
    await checksum(r, output), bigEndian(r.fuel, 8),
  );
}
