// Chooses between the mirrors and the orchestrator. The Go type mirror.Ranking has the same rules, and
// explains them.

export const orchestrator = ""; // every other source is the URL of a mirror
export const measureWindow = 10_000; // ms
export const slowBytes = 2_500_000; // per window

const minRetry = 15_000, maxRetry = 600_000; // ms

// The page can reach only the mirrors in its Content-Security-Policy, which bounds this map.
const ratings = new Map<string, { score: number; at: number; valid: number }>();

function scoreOf(source: string): number {
  const r = ratings.get(source);
  return r && performance.now() - r.at < r.valid ? r.score : Infinity;
}

/** bestSource returns the source to use, of at least one. Of equal sources, it returns the first. */
export function bestSource(sources: Set<string>): string {
  return [...sources].reduce((best, source) => scoreOf(source) > scoreOf(best) ? source : best);
}

/** measured records the bytes that a source has delivered in one window, and reports whether it is slow. */
export function measured(source: string, bytes: number): boolean {
  if (bytes >= slowBytes) {
    ratings.delete(source);
    return false;
  }
  const at = performance.now();
  const valid = Math.min(Math.max(2 * (ratings.get(source)?.valid ?? 0), minRetry), maxRetry);
  ratings.set(source, source === orchestrator ? { score: bytes / 2, at, valid: maxRetry } : { score: bytes, at, valid });
  return true;
}

/** fillTime returns the ms for which a source may send nothing of a blob before its first window begins. */
export function fillTime(source: string, size: number): number {
  return source === orchestrator || hasFailed(source) ? 0 : Math.floor(size / slowBytes) * measureWindow;
}

/** markDelivered records that a source has completed a blob, and so is no longer silent or wrong. */
export function markDelivered(source: string): void {
  if (hasFailed(source)) ratings.delete(source);
}

const hasFailed = (source: string): boolean => (ratings.get(source)?.score ?? Infinity) <= 0;

/** markWrong records that a mirror has contributed to content with the wrong size or hash. */
export function markWrong(source: string): void {
  ratings.set(source, { score: -1, at: performance.now(), valid: maxRetry });
}
