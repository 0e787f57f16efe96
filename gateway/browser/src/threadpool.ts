// A pool of Web Workers that run modules. A running module cannot be interrupted, so stopping a run
// terminates its thread, and the next run starts a new one.
import type { Result } from "./protocol";
import type { ThreadRequest, ThreadReply } from "./thread";

interface PoolEntry {
  run: ThreadRequest;
  timeout: number; // ms
  onStart: () => void;
  resolve: (r: Result) => void;
  reject: (e: Error) => void;
}

const maxTimerDelay = 2 ** 31 - 1; // ms, the longest delay that setTimeout accepts

/** Stopped is the error of a run that was stopped. */
export class Stopped extends Error {}

export class ThreadPool {
  private readonly idle: Worker[] = [];
  private readonly waiting: PoolEntry[] = [];
  private readonly running = new Map<PoolEntry, () => void>(); // each with a function that terminates it

  /** size is the maximum number of concurrent runs. */
  constructor(private readonly script: string, private size: number) {}

  resize(size: number): void {
    this.size = size;
    for (const spare of this.idle.splice(Math.max(0, size - this.running.size))) spare.terminate();
    this.startWaiting();
  }

  /**
   * run queues a module run until a thread is free. The returned stop function cancels the run,
   * whether or not it has started.
   */
  run(run: ThreadRequest, timeout: number, onStart = () => {}): { result: Promise<Result>; stop: () => void } {
    let entry!: PoolEntry;
    const result = new Promise<Result>((resolve, reject) => entry = { run, timeout, onStart, resolve, reject });
    this.waiting.push(entry);
    this.startWaiting();
    return {
      result,
      stop: () => {
        const index = this.waiting.indexOf(entry);
        if (index >= 0) this.waiting.splice(index, 1);
        this.running.get(entry)?.();
        entry.reject(new Stopped("stopped"));
      },
    };
  }

  private startWaiting(): void {
    while (this.running.size < this.size && this.waiting.length) this.start(this.waiting.shift()!);
  }

  private start(entry: PoolEntry): void {
    const thread = this.idle.pop() ?? new Worker(this.script);
    const release = (reusable: boolean) => {
      clearTimeout(timer);
      this.running.delete(entry);
      thread.onmessage = thread.onerror = null;
      if (reusable && this.running.size + this.idle.length < this.size) this.idle.push(thread);
      else thread.terminate();
      this.startWaiting();
    };
    const abort = (reason: string) => {
      release(false);
      entry.reject(new Error(reason));
    };
    const time = Math.min(entry.timeout, maxTimerDelay), timer = setTimeout(abort, time, `the run timed out after ${time / 1000} s`);
    this.running.set(entry, () => release(false));
    thread.onmessage = ({ data }: MessageEvent<ThreadReply>) => {
      release(true);
      if ("result" in data) entry.resolve(data.result);
      else entry.reject(new Error(data.failure));
    };
    thread.onerror = (e) => abort(e.message || "the worker thread exited");
    entry.onStart();
    thread.postMessage(entry.run);
  }
}
