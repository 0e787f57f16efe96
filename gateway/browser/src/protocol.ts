// The messages of docs/reference/worker-protocol.md. The field numbers come from
// proto/shardy/worker/v1/worker.proto.
import { type Bytes, encode, join, Message, varint } from "./wire";

export const subprotocol = "shardy.worker.v1";

export const enum Status { OK = 1, Trap, OutOfFuel, BadOutput }
export const enum Outcome { Recorded = 1, Stale, Duplicate, Rejected }
export const enum Code { Version = 3, Signature = 4, Replaced = 11, Banned = 12, Unavailable = 13, Draining = 14, Invitation = 15 }
export const enum BenchmarkKind { GPU = 3 }
export const enum Refusal { ProfileInvalid = 1, Banned = 6 }

/** Shared describes data that many tasks share. It is placed before each task's input. */
export interface Shared { sha256: Bytes; size: number; ticket: string; mirrorTicket: string }

/** Assign describes a task. The input follows as a separate message. */
export interface Assign {
  kind: "assign";
  token: bigint;
  job: string;
  title: string; // empty unless the client has published one
  slot: number;
  module: Bytes;
  moduleTicket: string; // empty unless the worker is a member of a pool
  mirrors: string[]; // base URLs
  moduleMirrorTicket: string;
  inputSum: Bytes;
  inputSize: number;
  fuel: bigint;
  dtype: number;
  shape: bigint[];
  maxOutput: number; // in bytes
  timeout: number; // ms
  shared: Shared[];
}

/** Settled reports the outcome of one or more results. */
export interface Settled {
  kind: "settled";
  tokens: bigint[];
  outcome: Outcome;
  reason: number;
  detail: string;
  at: bigint;
  receipt: Bytes;
  raw: Bytes;
}

/** Rejected reports that the orchestrator refused to admit the worker. */
export interface Rejected {
  kind: "rejected";
  reason: number;
  detail: string;
  at: bigint;
  receipt: Bytes;
  retry: number; // seconds until the worker may retry
  raw: Bytes;
}

export interface Benchmark {
  kind: "benchmark";
  measures: number;
  nonce: Bytes;
  module: Bytes;
  input: Bytes;
  fuel: bigint;
  prepare: boolean;
  again: string;
}

export interface Admitted { kind: "admitted"; tier: number; mflops: number; memory: number; gpuMops: number; credits: number }

/** PartialPayload is the start of a payload that arrived before a connection broke. size is 0 if there is none. */
export interface PartialPayload { sha256: Bytes; size: number }

export type FromOrchestrator =
  | { kind: "challenge"; nonce: Bytes; server: Bytes; pools: boolean }
  | { kind: "welcome"; resume: bigint[]; longQueues: boolean; receiptRequests: boolean; partialResult: PartialPayload; pool: string }
  | Benchmark | Admitted | Rejected | Assign | Settled
  | { kind: "cancel"; tokens: bigint[] }
  | { kind: "drain"; reason: string; hasGateways: boolean }
  | { kind: "error"; code: number; detail: string }
  | { kind: "receipts"; body: Bytes; signature: Bytes; raw: Bytes }
  | { kind: "receiptAnswer"; unrecorded: bigint[] }
  | { kind: "unknown" };

const defaultMaxOutput = 16 << 20;

/** decode decodes a message from the orchestrator. */
export function decode(data: Bytes): FromOrchestrator {
  const outer = new Message(data), kind = outer.last, raw = outer.bytes(kind), m = new Message(raw);
  switch (kind) {
    case 1: return { kind: "challenge", nonce: m.bytes(1, 32), server: m.bytes(2, 32), pools: m.uint64(3) !== 0n };
    case 2: return {
      kind: "welcome", resume: m.repeated(3), longQueues: m.message(2).uint64(5) !== 0n, receiptRequests: m.message(2).uint64(7) !== 0n,
      partialResult: partial(m.message(5)), pool: m.text(6),
    };
    case 3: return {
      kind: "benchmark", measures: m.uint32(1), nonce: m.bytes(2), module: m.bytes(3, 32), input: m.bytes(4), fuel: m.uint64(5), prepare: m.uint64(6) !== 0n, again: m.text(7),
    };
    case 4: {
      const proven = m.message(2);
      return { kind: "admitted", tier: m.uint32(1), mflops: proven.size(1), memory: proven.size(2), gpuMops: proven.size(5), credits: m.uint32(4) };
    }
    case 5: return {
      kind: "rejected", reason: m.uint32(1), detail: m.text(2), at: m.uint64(3), receipt: m.bytes(4), retry: m.uint32(5), raw,
    };
    case 6: return assign(m);
    case 7: return { kind: "cancel", tokens: m.repeated(1) };
    case 8: return {
      kind: "settled", tokens: m.repeated(1), outcome: m.uint32(2), reason: m.uint32(3), detail: m.text(4), at: m.uint64(5), receipt: m.bytes(6), raw,
    };
    case 9: return { kind: "drain", reason: m.text(1), hasGateways: m.bytes(2).length > 0 };
    case 10: return { kind: "error", code: m.uint32(1), detail: m.text(2) };
    case 11: return { kind: "receipts", body: m.bytes(1), signature: m.bytes(2, 64), raw };
    case 12: return { kind: "receiptAnswer", unrecorded: m.repeated(1) };
  }
  return { kind: "unknown" };
}

const partial = (m: Message): PartialPayload => ({ sha256: m.bytes(1), size: m.size(2) });

function assign(m: Message): Assign {
  const output = m.message(9);
  return {
    kind: "assign", token: m.uint64(1), job: m.text(2), slot: m.uint32(3), module: m.bytes(5, 32), moduleTicket: m.text(16), inputSum: m.bytes(6, 32),
    inputSize: m.size(7), fuel: m.uint64(8), dtype: output.uint32(1), shape: output.repeated(2), maxOutput: output.size(4) || defaultMaxOutput,
    timeout: m.uint32(12), shared: m.messages(14).map((s) => ({ sha256: s.bytes(1, 32), size: s.size(2), ticket: s.text(3), mirrorTicket: s.text(4) })),
    mirrors: m.texts(17), moduleMirrorTicket: m.text(18), title: m.text(19),
  };
}

const packVarints = (tokens: bigint[]): Bytes => join(...tokens.map(varint));

/** Result is the outcome of running a task's module. */
export interface Result { status: Status; fuel: bigint; output: Bytes; diagnosis?: Diagnosis }

/** Diagnosis explains a status other than OK. */
export interface Diagnosis { cause: string; stderr: string }

/** GPUInfo is the browser's description of a GPU. */
export interface GPUInfo { vendor: string; architecture: string; description: string }

export const outgoing = {
  hello: (key: Bytes) => encode([1, encode([1, key], [2, 1])]),
  proof: (signature: Bytes, held: bigint[], invitation: string) =>
    encode([2, encode([1, signature], [3, packVarints(held)], [5, 1], [6, invitation || undefined])]),
  profile: (p: { mflops: number; memory: number; cores: number; os: string; engine: string; gpu?: GPUInfo; name?: string }) => encode([3, encode([1, encode(
    [1, p.mflops], [2, p.memory], [4, p.cores], [5, "wasm32"], [6, p.os], [7, p.engine], [8, "shardy tab"], [9, 1],
    [10, p.gpu && encode([1, p.gpu.vendor], [2, p.gpu.architecture], [3, p.gpu.description])],
    [15, p.name || undefined],
  )])]),
  answer: (nonce: Bytes, r: { digest?: Bytes; fuel?: bigint; failure?: string; output?: Bytes }) =>
    encode([4, encode([1, nonce], [2, r.digest], [3, r.fuel], [4, r.failure], [5, r.output])]),
  credits: (n: number) => encode([5, encode([1, n])]),
  ack: (tokens: bigint[]) => encode([6, encode([1, packVarints(tokens)])]),
  downloading: (token: bigint) => encode([7, encode([1, token], [3, 1])]),
  result: (a: Assign, r: Result, sum: Bytes, attestation: Bytes, queued = 0, offset = 0) => encode([8, encode(
    [1, a.token], [2, r.status], [3, r.fuel], [4, sum], [5, r.output.length],
    [6, r.status === Status.OK && a.dtype ? a.dtype : undefined],
    [7, r.status === Status.OK && a.shape.length ? packVarints(a.shape) : undefined], [8, attestation], [10, queued || undefined], [11, offset || undefined],
    [12, r.diagnosis && encode([1, r.diagnosis.cause], [2, r.diagnosis.stderr])],
  )]),
  failed: (token: bigint, detail: string) => encode([9, encode([1, token], [2, detail.slice(0, 256)])]),
  drain: (reason: string) => encode([10, encode([1, reason])]),
  receiptRequest: (results: { job: string; slot: number; token: bigint }[]) =>
    encode([11, join(...results.map((r) => encode([1, encode([1, r.job], [2, r.slot], [3, r.token])])))]),
};
