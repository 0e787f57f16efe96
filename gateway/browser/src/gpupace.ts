// Sizes the submissions to a GPU. Times are in ms, and speeds in operations per ms.
//
// A browser reports the end of a submission with a delay. Firefox polls the GPU every 100 ms, so
// even the smallest submission seems to take that long there.

// Operating systems reset a GPU that is busy for two seconds, and the display freezes while it is
// busy. Work is therefore split into submissions of about this duration. A plan's cost is an upper
// bound and early workgroups may be cheaper than later ones, so the measured speed can be too high;
// maxSubmissionOps limits the effect.
const submissionTarget = 50;
const maxSubmissionOps = 1e10; // even a slow GPU does this many operations within a second
const maxDelay = 125; // a longer one comes from a busy machine, and must not lengthen submissions

/** timeSubmission submits the commands, and returns the time until their end was reported. */
export async function timeSubmission(queue: GPUQueue, encoder: GPUCommandEncoder): Promise<number> {
  const begin = performance.now();
  queue.submit([encoder.finish()]);
  await queue.onSubmittedWorkDone();
  return performance.now() - begin;
}

/** measureDelay returns the time that an empty submission takes. */
export async function measureDelay(device: GPUDevice): Promise<number> {
  const empty = () => timeSubmission(device.queue, device.createCommandEncoder());
  await empty(); // The first one begins anywhere in the browser's polling interval.
  return Math.min(await empty(), await empty(), maxDelay);
}

/**
 * submissionOps returns the size of the next submission. Its duration is well above the delay,
 * because the GPU is idle during that, and a shorter duration cannot be measured.
 */
export function submissionOps(speed: number, delay: number): number {
  return Math.min(speed * Math.max(submissionTarget, 2.5 * delay), maxSubmissionOps);
}

/**
 * nextSpeed corrects an estimate after a submission. An unknown part of the delay is in the elapsed
 * time, so that gives only a range of speeds. An estimate within the range stays as it is.
 */
export function nextSpeed(speed: number, ops: number, elapsed: number, delay: number): number {
  const atLeast = ops / Math.max(elapsed, 0.1);
  const atMost = ops / Math.max(elapsed - 1.25 * delay, 0); // Timers can be late.
  return Math.min(Math.max(speed, atLeast), atMost, 4 * speed);
}
