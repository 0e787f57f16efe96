// The number of tasks that the worker holds. The rule and its constants are those of the native
// worker, and are explained in gateway/agent/credits.go. All times are in milliseconds.

export const initialPrefetch = 2;
const dispatchAllowance = 50;
const maxFirstTurnaround = 500;
const maxSpareBytes = 64 << 20;
const minTimedOutput = 1 << 10;
const forgetAfter = 1000;

/** Workload describes the recent tasks and the link to the orchestrator. run is 0 if unknown. */
export interface Workload { runners: number; turnaround: number; run: number; download: number; upload: number; bytes: number }

/**
 * credits returns the number of tasks to hold: one for each thread, and as many as the worker
 * finishes while the orchestrator replaces a task.
 */
export function credits(w: Workload): number {
  if (w.run === 0) return w.runners * initialPrefetch;
  const pace = Math.max(w.run / w.runners, w.download, w.upload);
  const replace = 2 * w.turnaround + dispatchAllowance + w.download + w.upload;
  return w.runners + Math.max(Math.min(Math.ceil(replace / pace), Math.floor(maxSpareBytes / Math.max(w.bytes, 1))), 1);
}

/** MovingMean is the mean of roughly the last eight samples. */
class MovingMean {
  value = 0;
  private samples = 0;

  add(sample: number): void {
    this.samples = Math.min(this.samples + 1, 8);
    this.value += (sample - this.value) / this.samples;
  }
}

const newMeans = () => ({
  run: new MovingMean(), download: new MovingMean(), upload: new MovingMean(), input: new MovingMean(), output: new MovingMean(),
});

/** WorkloadMeter collects the measurements for a Workload. */
export class WorkloadMeter {
  private turnaround = 0; // the shortest of the current connection
  private confirmed = false; // whether turnaround includes a result's sample
  private means = newMeans();
  private lastSettled = 0;

  get measured(): boolean {
    return this.means.run.value > 0;
  }

  connected(handshake: number): void {
    this.turnaround = handshake;
    this.confirmed = false;
  }

  received(size: number, took: number): void {
    this.means.input.add(size);
    this.means.download.add(took);
  }

  ran(outputSize: number, took: number): void {
    this.means.output.add(outputSize);
    this.means.run.add(Math.max(took, 0.1)); // The clock may be too coarse for a short run.
  }

  settled(outputSize: number, sent: number, now: number): void {
    this.means.upload.add(outputSize >= minTimedOutput ? now - Math.max(sent, this.lastSettled) : 0);
    this.turnaround = Math.min(this.turnaround, now - sent);
    this.confirmed = true;
    this.lastSettled = now;
  }

  /** forgetIfIdle drops the measurements of a worker without tasks, whose next ones may be much longer. */
  forgetIfIdle(now: number): void {
    if (now - this.lastSettled >= forgetAfter + this.turnaround) this.means = newMeans();
  }

  workload(runners: number): Workload {
    const { run, download, upload, input, output } = this.means;
    const turnaround = this.confirmed ? this.turnaround : Math.min(this.turnaround, maxFirstTurnaround);
    return { runners, turnaround, run: run.value, download: download.value, upload: upload.value, bytes: input.value + output.value };
  }
}
