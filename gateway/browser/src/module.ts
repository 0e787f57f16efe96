// Runs a module as described in docs/reference/worker-protocol.md#run-a-module. Every engine gives the same
// status, output and fuel.
import { diagnose, readEnd, stateBytes, trapCause } from "./diagnosis";
import { type Result, Status } from "./protocol";
import type { Bytes } from "./wire";

/** Run is a module together with its input and limits. */
export interface Run {
  module: WebAssembly.Module;
  shared: Blob[]; // placed before the input
  input: Bytes;
  fuel: bigint;
  maxOutput: number; // in bytes
}

interface Exports {
  memory: WebAssembly.Memory;
  shardy_alloc(size: number): number;
  shardy_run(at: number, size: number): bigint;
  __shardy_fuel: WebAssembly.Global<"i64">;
  __shardy_host?: WebAssembly.Global<"i32">; // the address of a WASI program's host state
}

/**
 * Shared data is read in pieces of this size, because a full copy may not fit into memory beside
 * the module's own.
 */
const readSize = 8 << 20;

/**
 * run runs a module in a new instance. It throws if the browser runs out of memory or stack. That
 * is a failure of this worker, not a result of the module.
 */
export async function run(t: Run): Promise<Result> {
  const module = new WebAssembly.Instance(t.module).exports as unknown as Exports;
  const { memory, __shardy_fuel: counter } = module;
  const result = (status: Status, output: Bytes = new Uint8Array()): Result =>
    ({ status, output, fuel: counter.value < 0n ? t.fuel : t.fuel - counter.value });
  const failure = (status: Status, cause: string, stderr = ""): Result => ({ ...result(status), diagnosis: diagnose(cause, stderr) });
  const size = t.shared.reduce((n, b) => n + b.size, t.input.length);
  counter.value = t.fuel;
  try {
    const at = module.shardy_alloc(size) >>> 0;
    if (at + size > memory.buffer.byteLength) return failure(Status.BadOutput, `shardy_alloc(${size}) returned ${at}, outside the memory`);
    let to = at;
    for (const b of t.shared) {
      for (let from = 0; from < b.size; from += readSize) {
        const part = new Uint8Array(await b.slice(from, from + readSize).arrayBuffer());
        new Uint8Array(memory.buffer).set(part, to);
        to += part.length;
      }
    }
    new Uint8Array(memory.buffer).set(t.input, to);
    const packed = BigInt.asUintN(64, module.shardy_run(at, size));
    const start = Number(packed >> 32n), length = Number(packed & 0xffffffffn);
    if (length > t.maxOutput) return failure(Status.BadOutput, `output of ${length} bytes, limit ${t.maxOutput}`, programEnd(module)?.stderr);
    if (start + length > memory.buffer.byteLength) return failure(Status.BadOutput, `output [${start}, +${length}) lies outside the memory`);
    return result(Status.OK, new Uint8Array(memory.buffer as ArrayBuffer, start, length).slice());
  } catch (e) {
    if (!(e instanceof WebAssembly.RuntimeError)) throw e;
    const end = programEnd(module);
    if (counter.value < 0n) return failure(Status.OutOfFuel, `fuel limit ${t.fuel} used up`, end?.stderr);
    return failure(Status.Trap, trapCause(end?.cause ?? "", e.message), end?.stderr);
  }
}

/** programEnd reads how a WASI program ended. It returns undefined for other modules. */
function programEnd({ memory, __shardy_host: state }: Exports) {
  if (typeof state?.value !== "number") return undefined;
  const at = state.value >>> 0;
  return at + stateBytes <= memory.buffer.byteLength ? readEnd(new Uint8Array(memory.buffer, at, stateBytes)) : undefined;
}
