// Downloads, verifies and caches modules and shared data by their SHA-256. The browser's HTTP cache
// keeps modules, because their URL rarely changes. The URL of shared data contains a new ticket each
// time, so this file stores it with the Cache API.
import type { Shared } from "./protocol";
import { hex, bytesEqual, sha256 } from "./signed";
import type { Bytes } from "./wire";

const maxDownloadBytes = 256 << 20; // per blob
const maxCacheBytes = 1 << 30; // on disk
const cacheName = "shardy shared data";
const maxAttempts = 5;
const stallTimeout = 30_000; // ms without data after which a download is resumed with a new request

/**
 * PromiseCache is an LRU cache with a size limit. Concurrent requests for a missing entry share one
 * call of make.
 */
class PromiseCache<T> {
  private readonly entries = new Map<string, { promise: Promise<T>; size: number }>(); // least recently used first

  constructor(private free: number) {}

  get(name: string, size: number, make: () => Promise<T>): Promise<T> {
    const old = this.entries.get(name), entry = old ?? { promise: make(), size };
    this.remove(name);
    this.entries.set(name, entry);
    this.free -= entry.size;
    for (const oldest of this.entries.keys()) {
      if (this.free >= 0 || oldest === name) break;
      this.remove(oldest);
    }
    // the next caller retries
    if (!old) entry.promise.catch(() => this.entries.get(name) === entry && this.remove(name));
    return entry.promise;
  }

  private remove(name: string): void {
    this.free += this.entries.get(name)?.size ?? 0;
    this.entries.delete(name);
  }
}

export class BlobCache {
  // modules; each has at most 64 MiB, usually a few KiB
  private readonly compiled = new PromiseCache<WebAssembly.Module>(16);
  private readonly data = new PromiseCache<Blob>(512 << 20); // bytes

  /** module returns a compiled module, which all threads share. */
  module(name: Bytes, ticket = ""): Promise<WebAssembly.Module> {
    return this.compiled.get(hex(name), 1, async () => WebAssembly.compile(await download(name, ticket && `?ticket=${encodeURIComponent(ticket)}`)));
  }

  /**
   * shared returns shared data as blobs that the browser keeps on disk. Only one part at a time is
   * loaded into memory.
   */
  async shared(list: Shared[]): Promise<Blob[]> {
    const parts: Blob[] = [];
    for (const s of list) parts.push(await this.data.get(hex(s.sha256), s.size, () => loadShared(s)));
    return parts;
  }
}

async function loadShared(s: Shared): Promise<Blob> {
  const address = `/blob/${hex(s.sha256)}`;
  const cache = await caches.open(cacheName).catch(() => undefined); // the browser may deny disk storage
  const old = await (await cache?.match(address))?.blob();
  if (old?.size === s.size && bytesEqual(await sha256(new Uint8Array(await old.arrayBuffer())), s.sha256)) return old;
  const data = await download(s.sha256, `?ticket=${encodeURIComponent(s.ticket)}`);
  if (cache) {
    try {
      await evict(cache, data.length);
      await cache.put(address, new Response(data, { headers: { "Content-Length": String(data.length) } }));
      const cached = await (await cache.match(address))?.blob();
      if (cached?.size === data.length) return cached;
    } catch {
      // The disk is full. Keep the data in memory instead.
    }
  }
  return new Blob([data]);
}

/** evict deletes the oldest entries until the needed number of bytes fits within maxCacheBytes. */
async function evict(cache: Cache, needed: number): Promise<void> {
  const entries = await Promise.all((await cache.keys()).map(async (key) =>
    ({ key, size: Number((await cache.match(key))?.headers.get("Content-Length")) })));
  let total = entries.reduce((n, e) => n + e.size, needed);
  for (const e of entries) {
    if (total <= maxCacheBytes) return;
    await cache.delete(e.key);
    total -= e.size;
  }
}

/** Download is the start of a blob. size is the total length of the parts. */
interface Download { readonly path: string; parts: Bytes[]; size: number }

/** unfinished is the last download that failed after some progress. The next one of that blob continues it. */
let unfinished: Download | undefined;

/** download fetches a blob and verifies its hash. An interrupted download resumes where it stopped. */
async function download(name: Bytes, ticket: string): Promise<Bytes> {
  let d: Download = { path: `/blob/${hex(name)}`, parts: [], size: 0 };
  if (unfinished?.path === d.path) [d, unfinished] = [unfinished, undefined];
  for (let attempt = 1, most = d.size; ; attempt++) {
    try {
      await fetchRest(d, ticket);
      break;
    } catch (e) {
      if (e instanceof PermanentError) throw e;
      if (d.size > most) [attempt, most] = [1, d.size]; // only attempts without progress count
      if (attempt === maxAttempts) {
        if (d.size) unfinished = d;
        throw e;
      }
      await new Promise((resolve) => setTimeout(resolve, Math.random() * 250 * 2 ** attempt));
    }
  }
  const data = new Uint8Array(await new Blob(d.parts).arrayBuffer());
  if (!bytesEqual(await sha256(data), name)) throw new Error("the downloaded data does not match its SHA-256");
  return data;
}

/**
 * fetchRest adds the rest of a blob to d with one request. A browser waits indefinitely on a dead
 * connection, so the request is aborted once no data has arrived for stallTimeout.
 */
async function fetchRest(d: Download, ticket: string): Promise<void> {
  const request = new AbortController();
  const startTimer = () => setTimeout(() => request.abort(new Error(`the download received no data for ${stallTimeout / 1000} s`)), stallTimeout);
  let timer = startTimer();
  try {
    const response = await fetch(d.path + ticket, { signal: request.signal, headers: d.size ? { Range: `bytes=${d.size}-` } : {} });
    if (response.status >= 400 && response.status < 500) throw new PermanentError(`the orchestrator refused the download: HTTP status ${response.status}`);
    if (!response.ok || !response.body) throw new Error(`the download failed: HTTP status ${response.status}`);
    if (response.status !== 206) d.size = d.parts.length = 0;
    for (const r = response.body.getReader(); ;) {
      clearTimeout(timer);
      timer = startTimer();
      const { done, value } = await r.read();
      if (done) return;
      if ((d.size += value.length) > maxDownloadBytes) throw new PermanentError("the download exceeds the limit of 256 MiB");
      d.parts.push(value);
    }
  } finally {
    clearTimeout(timer);
  }
}

class PermanentError extends Error {}
