// The graphics card as this page uses it: for kernels, after it has computed samples as the processor does, and as long as it
// holds. A wrong driver costs nobody anything: it is given no work.
import { ThreadPool, Stopped } from "./crew";
import { suitsGPU } from "./gpu";
import type { Run } from "./module";
import type { GPUInfo, Result } from "./protocol";
import { bytesEqual } from "./signed";
import type { Bytes } from "./wire";

/** Stand is what is known of the card. */
export type GPUState = "unknown" | "tested" | "sound" | "missing" | "wrong" | "failing";

const sampleTimeout = 30_000; // for one sample
const maxFailures = 3; // in a row
const adapterTimeout = 2000; // ms that the browser has to name the card

/** line is what a profile may say: a short line. */
const sanitize = (text = ""): string => text.replace(/[^ -~]/g, "").slice(0, 64);

export class GPUBackend {
  state: GPUState = "unknown";
  failureReason = "";
  enabled = true;
  kernelsRun = 0; // kernels
  benchmarkPassed?: boolean; // what the orchestrator found when it measured the card; nothing: it has not
  private readonly pool: ThreadPool;
  private consecutiveFailures = 0;
  private selfTestRun?: Promise<void>;

  constructor(script: string, private readonly samplesURL: string, private readonly onChange: () => void) {
    this.pool = new ThreadPool(script, 1);
  }

  /** test finds out once whether the card can be given kernels. */
  selfTest(): Promise<void> {
    return this.selfTestRun ??= this.compareWithCPU().finally(() => this.selfTestRun = undefined);
  }

  private async compareWithCPU(): Promise<void> {
    if (!this.enabled || this.state !== "unknown") return;
    this.setState("tested");
    try {
      if (!await navigator.gpu?.requestAdapter()) return this.setState("missing");
      const response = await fetch(this.samplesURL).catch(() => undefined);
      if (!response?.ok) return this.setState("unknown"); // the next start tries again
      for (const run of await unpackSamples(await response.arrayBuffer())) {
        const got = await this.pool.run({ ...run, gpu: true }, sampleTimeout).result, want = await this.pool.run(run, sampleTimeout).result;
        if (got.status !== want.status || got.fuel !== want.fuel || !bytesEqual(got.output, want.output)) return this.setState("wrong");
      }
      this.setState("sound");
    } catch (e) {
      this.setState("failing", e);
    }
  }

  /** described is what this worker claims of the card: nothing where it has none for kernels. */
  async describe(): Promise<GPUInfo | undefined> {
    if (!this.enabled || !["unknown", "tested", "sound"].includes(this.state)) return undefined;
    const timedOut = new Promise<undefined>((kernelsRun) => setTimeout(kernelsRun, adapterTimeout));
    const adapter = await Promise.race([navigator.gpu?.requestAdapter(), timedOut]).catch(() => undefined);
    if (!adapter) return undefined;
    const { vendor, architecture, description } = adapter.info ?? {};
    return { vendor: sanitize(vendor), architecture: sanitize(architecture), description: sanitize(description) };
  }

  /** measured computes what the orchestrator measures the card by. It throws when kernels are not for the card. */
  async runBenchmark(run: Run): Promise<Result> {
    await this.selfTest();
    if (!this.enabled || this.state !== "sound") throw new Error("this browser computes kernels on its processor");
    return this.pool.run({ ...run, gpu: true }, sampleTimeout).result;
  }

  private setState(state: GPUState, failureReason: unknown = ""): void {
    this.state = state;
    this.failureReason = String(failureReason);
    this.onChange();
  }

  accepts(module: WebAssembly.Module): boolean {
    return this.enabled && this.state === "sound" && this.benchmarkPassed !== false && suitsGPU(module);
  }

  /** run computes like a crew, except that its result is nothing when the card did not do it: then the twin is to run. */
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
        console.warn("shardy: the graphics card:", e);
        if (++this.consecutiveFailures === maxFailures) this.setState("failing", e);
        return undefined;
      }),
    };
  }
}

/** unpacked reads kernels and an input for each, all with their lengths before them. */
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
