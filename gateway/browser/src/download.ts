// Downloads a blob from a mirror or from the orchestrator, and verifies it. The browser asks for gzip
// and decodes it, unless a request has a range, so all offsets and limits refer to the plain content.
import { bytesEqual, hex, sha256 } from "./signed";
import { bestSource, fillTime, markDelivered, markWrong, measured, measureWindow, orchestrator, slowBytes } from "./sources";
import type { Bytes } from "./wire";

const maxDownloadBytes = 256 << 20; // per blob
const maxAttempts = 5; // at the orchestrator, without progress
const minMirrorBytes = 1 << 20; // that a mirror's broken response must have added for it to be asked again
const minWindowBytes = 160 << 10; // that a mirror must deliver in each window once the orchestrator has failed
const stallTimeout = 30_000; // ms without data after which a request is abandoned
const reportInterval = 1000; // ms

export interface DownloadOptions {
  size?: number; // in bytes
  ticket?: string; // for the orchestrator only
  mirrors?: string[];
  mirrorTicket?: string;
  onProgress?: (name: Bytes) => void; // called when a request starts, and about every second during it
}

/** PartialBlob is the start of a blob. */
class PartialBlob {
  readonly parts: Bytes[] = [];
  readonly mirrors = new Set<string>(); // those that have contributed
  size = 0;

  constructor(readonly name: Bytes) {}
}

class Refused extends Error {}
class WrongContent extends Error {}
class SlowSource extends Error {}

/** unfinished is the last download that failed after some progress. The next one of that blob continues it. */
let unfinished: PartialBlob | undefined;

/** download returns a verified blob. An interrupted download resumes where it stopped, at any source. */
export async function download(name: Bytes, options: DownloadOptions): Promise<Bytes> {
  let d = new PartialBlob(name);
  if (unfinished && bytesEqual(unfinished.name, name)) [d, unfinished] = [unfinished, undefined];
  const sources = new Set([...options.mirrors ?? [], orchestrator]); // those that have not failed
  let failure: unknown;
  for (let attempt = 0; sources.size;) {
    const source = bestSource(sources), before = d.size;
    const watch = new RequestWatch(source, sources, options.size ?? 0, () => options.onProgress?.(name));
    try {
      await fetchRest(d, source, options, watch).finally(() => watch.stop());
      const data = new Uint8Array(await new Blob(d.parts).arrayBuffer());
      if (!bytesEqual(await sha256(data), name)) throw new WrongContent("the downloaded data does not match its SHA-256");
      markDelivered(source);
      return data;
    } catch (e) {
      if (source === orchestrator) failure = e;
      if (e instanceof WrongContent) {
        d.mirrors.forEach(markWrong);
        for (const suspect of d.mirrors.size ? d.mirrors : [source]) sources.delete(suspect);
        d = new PartialBlob(name);
      } else if (watch.request.signal.reason instanceof SlowSource) {
        continue;
      } else if (source !== orchestrator) {
        if (d.size - before < minMirrorBytes) sources.delete(source);
      } else {
        attempt = d.size > before ? 1 : attempt + 1;
        if (e instanceof Refused || attempt === maxAttempts) sources.delete(source);
        else await new Promise((resolve) => setTimeout(resolve, Math.random() * 250 * 2 ** attempt));
      }
    }
  }
  if (d.size) unfinished = d;
  throw failure;
}

/** fetchRest adds the rest of a blob to d with one request. */
async function fetchRest(d: PartialBlob, source: string, options: DownloadOptions, watch: RequestWatch): Promise<void> {
  const isMirror = source !== orchestrator;
  const ticket = isMirror ? options.mirrorTicket : options.ticket;
  const url = (isMirror ? `${source}/mirror/` : "/blob/") + hex(d.name) + (ticket ? `?ticket=${encodeURIComponent(ticket)}` : "");
  const privacy: RequestInit = isMirror ? { credentials: "omit", redirect: "error", referrerPolicy: "no-referrer" } : {};
  const response = await fetch(url, { ...privacy, signal: watch.request.signal, headers: d.size ? { Range: `bytes=${d.size}-` } : {} });
  if (response.status >= 400 && response.status < 500) throw new Refused(`the download was refused: HTTP status ${response.status}`);
  if (!response.ok || !response.body) throw new Error(`the download failed: HTTP status ${response.status}`);
  const limit = Math.min(options.size ?? Infinity, maxDownloadBytes);
  let skip = response.status === 206 ? 0 : d.size; // the server may have ignored the range
  for (const reader = response.body.getReader(); ;) {
    const { done, value } = await reader.read();
    if (done) return;
    watch.received(value.length);
    const part = value.subarray(skip);
    skip -= value.length - part.length;
    if (!part.length) continue;
    if (isMirror) d.mirrors.add(source);
    d.parts.push(part);
    d.size += part.length;
    if (d.size > limit) throw new WrongContent(`the download exceeds the limit of ${limit} bytes`);
  }
}

/**
 * RequestWatch reports a request while it lasts. It aborts the request if another source may be faster,
 * or if no data arrives, because a browser waits indefinitely on a dead connection.
 */
class RequestWatch {
  readonly request = new AbortController();
  private timer?: number;
  private checkedAt = performance.now();
  // Until the first data arrives, these two are the end of the source's fillTime.
  private dataAt: number;
  private windowStart: number;
  private windowBytes = 0;

  constructor(private readonly source: string, private readonly sources: Set<string>, size: number, private readonly report: () => void) {
    this.windowStart = this.checkedAt + fillTime(source, size);
    this.dataAt = this.windowStart;
    this.check();
  }

  received(bytes: number): void {
    this.windowBytes += bytes;
    this.dataAt = performance.now();
    this.windowStart = Math.min(this.windowStart, this.dataAt);
    if (this.dataAt - this.checkedAt > reportInterval) this.check(); // the timers of a hidden tab can be a minute late
  }

  stop(): void {
    clearTimeout(this.timer);
    this.request.abort();
  }

  private check(): void {
    const now = performance.now();
    this.checkedAt = now;
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.check(), reportInterval);
    this.report();
    if (now - this.dataAt >= stallTimeout) this.request.abort(new Error(`the download received no data for ${stallTimeout / 1000} s`));
    if (now - this.windowStart < measureWindow) return;
    const slow = measured(this.source, this.windowBytes * measureWindow / (now - this.windowStart));
    if (slow && bestSource(this.sources) !== this.source) this.request.abort(new SlowSource());
    if (!this.sources.has(orchestrator) && this.windowBytes < minWindowBytes) this.request.abort();
    this.windowStart = now;
    this.windowBytes = Math.max(this.windowBytes - slowBytes, 0); // a fast start makes up for a short pause
  }
}
