// Runs a kernel on the GPU. A kernel's module, called its twin, computes the same result on a CPU,
// and carries the shader and the GPU plan in a custom section (docs/reference/kernels.md). Only module
// validation writes that section, and the module's hash covers it.
import { measureDelay, nextSpeed, submissionOps, timeSubmission } from "./gpupace";
import { type Run, run } from "./module";
import { type Result, Status } from "./protocol";
import type { Bytes } from "./wire";

type Vec3 = [number, number, number];

interface Plan {
  buffers: { bytes: number; write?: boolean }[]; // the last buffer holds the result
  passes: { entry: string; groups: Vec3; size: number; cost: number }[];
  cost: number; // fuel, which does not depend on the input
  shader: string;
}

const section = "shardy_kernel";

function planText(module: WebAssembly.Module): string | undefined {
  const [data] = WebAssembly.Module.customSections(module, section);
  return data && new TextDecoder().decode(data);
}

// A GPU is fast because it runs many invocations in parallel. A single invocation takes about this
// many times as long as on a CPU.
const invocationSlowdown = 50;

/**
 * suitsGPU reports whether a module is a kernel that is likely to run faster on a GPU than on a
 * CPU.
 */
export function suitsGPU(module: WebAssembly.Module): boolean {
  const text = planText(module);
  if (!text) return false;
  const { passes, cost }: Plan = JSON.parse(text);
  return passes.reduce((sum, p) => sum + invocationSlowdown * p.cost / (p.groups[0] * p.groups[1] * p.groups[2] * p.size), 0) < cost;
}

/**
 * nextBoxSize returns the size of the next box of workgroups that starts at (x, y, z) and contains
 * at most n of them.
 */
export function nextBoxSize([x, y]: Vec3, [width, height, depth]: Vec3, z: number, n: number): Vec3 {
  if (x === 0 && y === 0 && n >= width * height) return [width, height, Math.min(depth - z, Math.floor(n / (width * height)))];
  if (x === 0 && n >= width) return [width, Math.min(height - y, Math.floor(n / width)), 1];
  return [Math.min(width - x, n), 1, 1];
}

/**
 * splitWorkgroups splits a grid of workgroups into consecutive boxes. capacity returns the limit
 * for the next box.
 */
export function* splitWorkgroups(groups: Vec3, capacity: () => number): Generator<{ at: Vec3; size: Vec3 }> {
  const at: Vec3 = [0, 0, 0];
  while (at[2] < groups[2]) {
    const size = nextBoxSize(at, groups, at[2], Math.max(1, Math.floor(capacity())));
    yield { at: [...at], size };
    if ((at[0] += size[0]) === groups[0]) [at[0], at[1]] = [0, at[1] + size[1]];
    if (at[1] === groups[1]) [at[1], at[2]] = [0, at[2] + size[2]];
  }
}

/** Kernel is a plan that has been compiled for the device. */
interface Kernel {
  plan: Plan;
  bindings: GPUBindGroupLayout;
  offsetBuffer: GPUBuffer; // a submission's first workgroup, which the shader adds to workgroup IDs
  offsetGroup: GPUBindGroup;
  passes: Map<string, GPUComputePipeline>;
  speed: number; // estimated operations per ms
}

class Device {
  lostReason = "";
  private readonly kernels = new Map<string, Promise<Kernel>>(); // least recently used first

  constructor(private readonly device: GPUDevice, private readonly delay: number) {
    void device.lost.then((l) => this.lostReason = l.message || l.reason || "no reason given");
  }

  kernel(text: string): Promise<Kernel> {
    const kernel = this.kernels.get(text) ?? this.compile(JSON.parse(text));
    this.kernels.delete(text);
    this.kernels.set(text, kernel);
    if (this.kernels.size > 16) this.kernels.delete(this.kernels.keys().next().value!);
    kernel.catch(() => this.kernels.delete(text));
    return kernel;
  }

  private async compile(plan: Plan): Promise<Kernel> {
    const { device } = this, visibility = GPUShaderStage.COMPUTE;
    const layout = (...types: GPUBufferBindingType[]) =>
      device.createBindGroupLayout({ entries: types.map((type, binding) => ({ binding, visibility, buffer: { type } })) });
    const bindings = layout(...plan.buffers.map((b) => b.write ? "storage" as const : "read-only-storage" as const)), offsetLayout = layout("uniform");
    const module = device.createShaderModule({ code: plan.shader });
    const pipelineLayout = device.createPipelineLayout({ bindGroupLayouts: [bindings, offsetLayout] });
    const passes = new Map<string, GPUComputePipeline>();
    for (const entryPoint of new Set(plan.passes.map((p) => p.entry))) {
      passes.set(entryPoint, await device.createComputePipelineAsync({ layout: pipelineLayout, compute: { module, entryPoint } }).catch(async (e) => {
        const { messages } = await module.getCompilationInfo(), cause = messages.find((m) => m.type === "error");
        throw cause ? new Error(`line ${cause.lineNum} of the shader: ${cause.message}`) : e;
      }));
    }
    const offsetBuffer = device.createBuffer({ size: 16, usage: GPUBufferUsage.UNIFORM | GPUBufferUsage.COPY_DST });
    const offsetGroup = device.createBindGroup({ layout: offsetLayout, entries: [{ binding: 0, resource: { buffer: offsetBuffer } }] });
    return { plan, bindings, offsetBuffer, offsetGroup, passes, speed: 1e4 };
  }

  /**
   * compute returns the kernel's output. It throws if the GPU reported any error, even if there is
   * an output.
   */
  async compute(kernel: Kernel, input: Bytes): Promise<Bytes> {
    const { device } = this, kinds = ["validation", "out-of-memory", "internal"] as const, buffers: GPUBuffer[] = [];
    for (const kind of kinds) device.pushErrorScope(kind);
    let output: Bytes | undefined, failure: unknown;
    try {
      output = await this.dispatch(kernel, input, buffers);
    } catch (e) {
      failure = e;
    }
    const errors = await Promise.all(kinds.map(() => device.popErrorScope().catch((e) => e as Error)));
    for (const b of buffers) b.destroy();
    if (this.lostReason) throw new Error(`the GPU device was lost: ${this.lostReason}`);
    for (const e of errors) if (e) throw new Error(`the GPU reported an error: ${e.message}`);
    if (!output) throw failure;
    return output;
  }

  private async dispatch(kernel: Kernel, input: Bytes, buffers: GPUBuffer[]): Promise<Bytes> {
    const { device } = this, { queue } = device, { plan } = kernel;
    const buffer = (size: number, usage: number) => {
      const b = device.createBuffer({ size, usage });
      buffers.push(b);
      return b;
    };
    let from = 0;
    const entries = plan.buffers.map(({ bytes, write }, binding) => {
      const b = buffer(bytes, GPUBufferUsage.STORAGE | GPUBufferUsage.COPY_DST | GPUBufferUsage.COPY_SRC);
      if (!write) {
        queue.writeBuffer(b, 0, input, from, bytes);
        from += bytes;
      }
      return { binding, resource: { buffer: b } };
    });
    const group = device.createBindGroup({ layout: kernel.bindings, entries });
    for (const { entry, groups, cost } of plan.passes) {
      const costPerGroup = cost / (groups[0] * groups[1] * groups[2]);
      for (const { at, size } of splitWorkgroups(groups, () => submissionOps(kernel.speed, this.delay) / costPerGroup)) {
        queue.writeBuffer(kernel.offsetBuffer, 0, new Uint32Array([...at, 0]));
        const encoder = device.createCommandEncoder(), pass = encoder.beginComputePass();
        pass.setPipeline(kernel.passes.get(entry)!);
        pass.setBindGroup(0, group);
        pass.setBindGroup(1, kernel.offsetGroup);
        pass.dispatchWorkgroups(...size);
        pass.end();
        const elapsed = await timeSubmission(queue, encoder);
        if (this.lostReason) throw new Error(this.lostReason);
        kernel.speed = nextSpeed(kernel.speed, costPerGroup * size[0] * size[1] * size[2], elapsed, this.delay);
      }
    }
    const { bytes } = plan.buffers.at(-1)!, copy = buffer(bytes, GPUBufferUsage.MAP_READ | GPUBufferUsage.COPY_DST);
    const encoder = device.createCommandEncoder();
    encoder.copyBufferToBuffer(entries.at(-1)!.resource.buffer, 0, copy, 0, bytes);
    queue.submit([encoder.finish()]);
    await copy.mapAsync(GPUMapMode.READ);
    return new Uint8Array(copy.getMappedRange()).slice();
  }
}

let currentDevice: Promise<Device> | undefined;

async function openDevice(): Promise<Device> {
  const adapter = await navigator.gpu?.requestAdapter({ powerPreference: "high-performance" });
  if (!adapter) throw new Error("no GPU is available in this browser");
  const device = await adapter.requestDevice();
  return new Device(device, await measureDelay(device));
}

/**
 * runOnGPU runs a kernel and returns the same status, output and fuel as its twin would. It throws
 * if the GPU fails.
 */
export async function runOnGPU(t: Run): Promise<Result> {
  const text = planText(t.module);
  if (!text) return run(t);
  const c = await (currentDevice ??= openDevice());
  try {
    const kernel = await c.kernel(text), { plan } = kernel;
    const inputSize = plan.buffers.reduce((n, b) => b.write ? n : n + b.bytes, 0);
    const input = new Uint8Array(await new Blob([...t.shared, t.input]).arrayBuffer());
    // the twin reports the failure
    if (input.length !== inputSize || t.fuel < BigInt(plan.cost) || t.maxOutput < plan.buffers.at(-1)!.bytes) return run(t);
    return { status: Status.OK, output: await c.compute(kernel, input), fuel: BigInt(plan.cost) };
  } finally {
    if (c.lostReason) currentDevice = undefined; // the next run requests a new device
  }
}
