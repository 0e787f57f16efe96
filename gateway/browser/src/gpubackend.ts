// The page's GPU backend. It runs kernels only after the GPU has produced the same results as the
// CPU on sample kernels, and only until it fails repeatedly. A faulty driver therefore gets no work
// and causes no wrong results.
import { ThreadPool, Stopped } from "./threadpool";
import { suitsGPU } from "./gpu";
import type { Run } from "./module";
import type { GPUInfo, Result } from "./protocol";
import { bytesEqual } from "./signed";
import type { Bytes } from "./wire";

/** GPUState is the result of the GPU's self-test and of its later runs. */
export type GPUState = "unknown" | "testing" | "ok" | "missing" | "wrong" | "failing";

const sampleTimeout = 30_000; // ms, for one sample or benchmark run
const maxFailures = 3; // consecutive failures that disable the GPU
const adapterTimeout = 2000; // ms that the browser may take to provide an adapter

/** sanitize reduces a text to at most 64 printable ASCII characters, as a worker profile requires. */
const sanitize = (text = ""): string => text.replace(/[^ -~]/g, "").slice(0, 64);

export class GPUBackend {
  state: GPUState = "unknown";
  failureReason = "";
  enabled = true;
  kernelsRun = 0; // completed without an error
  benchmarkPassed?: boolean; // undefined until the orchestrator has benchmarked the GPU
  private readonly pool: ThreadPool;
  private consecutiveFailures = 0;
  private selfTestRun?: Promise<void>;

  constructor(script: string, private readonly samplesURL: string, private readonly onChange: () => void) {
    this.pool = new ThreadPool(script, 1);
  }

  /**
   * selfTest determines whether the GPU can be given kernels. Once the result is known, further
   * calls do nothing.
   */
  selfTest(): Promise<void> {
    return this.selfTestRun ??= this.compareWithCPU().finally(() => this.selfTestRun = undefined);
  }

  private async compareWithCPU(): Promise<void> {
    if (!this.enabled || this.state !== "unknown") return;
    this.setState("testing");
    try {
      if (!await navigator.gpu?.requestAdapter()) return this.setState("missing");
      const response = await fetch(this.samplesURL).catch(() => undefined);
      if (!response?.ok) return this.setState("unknown"); // the next start retries
      for (const run of await unpackSamples(await response.arrayBuffer())) {
        const got = await this.pool.run({ ...run, gpu: true }, sampleTimeout).result, want = await this.pool.run(run, sampleTimeout).result;
        if (got.status !== want.status || got.fuel !== want.fuel || !bytesEqual(got.output, want.output)) return this.setState("wrong");
      }
      this.setState("ok");
    } catch (e) {
      this.setState("failing", e);
    }
  }

  /**
   * describe returns the GPU description for the worker's profile, or undefined if no GPU is
   * available for kernels.
   */
  async describe(): Promise<GPUInfo | undefined> {
    if (!this.enabled || !["unknown", "testing", "ok"].includes(this.state)) return undefined;
    const timedOut = new Promise<undefined>((kernelsRun) => setTimeout(kernelsRun, adapterTimeout));
    const adapter = await Promise.race([navigator.gpu?.requestAdapter(), timedOut]).catch(() => undefined);
    if (!adapter) return undefined;
    const { vendor, architecture, description } = adapter.info ?? {};
    return { vendor: sanitize(vendor), architecture: sanitize(architecture), description: sanitize(description) };
  }

  /**
   * runBenchmark runs the orchestrator's GPU benchmark. It throws if the GPU is disabled or failed
   * its self-test.
   */
  async runBenchmark(run: Run): Promise<Result> {
    await this.selfTest();
    if (!this.enabled || this.state !== "ok") throw new Error("this browser runs kernels on the CPU");
    return this.pool.run({ ...run, gpu: true }, sampleTimeout).result;
  }

  private setState(state: GPUState, failureReason: unknown = ""): void {
    this.state = state;
    this.failureReason = String(failureReason);
    this.onChange();
  }

  accepts(module: WebAssembly.Module): boolean {
    return this.enabled && this.state === "ok" && this.benchmarkPassed !== false && suitsGPU(module);
  }

  /**
   * run is like ThreadPool.run, but the result is undefined if the GPU failed. The caller must then
   * run the module on the CPU.
   */
  run(run: Run, timeout: number, onStart: () => void): { result: Promise<Result | undefined>; stop: () => void } {
    const { result, stop } = this.pool.run({ ...run, gpu: true }, timeout, onStart);
    return {
      stop,
      result: result.then((r) => {
        this.consecutiveFailures = 0;
        this.kernelsRun++;
        return r;
      }, (e) => {
        if (e instanceof Stopped) throw e;
        console.warn("shardy: GPU run failed:", e);
        if (++this.consecutiveFailures === maxFailures) this.setState("failing", e);
        return undefined;
      }),
    };
  }
}

/**
 * unpackSamples decodes a sequence of kernel modules, each followed by its input. Every part has a
 * 4-byte length prefix.
 */
export async function unpackSamples(data: ArrayBuffer): Promise<Run[]> {
  const view = new DataView(data), runs: Run[] = [];
  let offset = 0;
  const nextPart = (): Bytes => {
    const size = view.getUint32(offset, true);
    offset += 4 + size;
    return new Uint8Array(data, offset - size, size).slice();
  };
  while (offset < data.byteLength) {
    const module = await WebAssembly.compile(nextPart());
    runs.push({ module, shared: [], input: nextPart(), fuel: 1n << 40n, maxOutput: 16 << 20 });
  }
  return runs;
}
