// Caches modules and shared data by their SHA-256. The browser's HTTP cache
// keeps public modules, because their URL rarely changes. The URL of shared data contains a new ticket each
// time, so this file stores it with the Cache API.
import { download, type DownloadOptions } from "./download";
import type { Shared } from "./protocol";
import { hex, bytesEqual, sha256 } from "./signed";
import type { Bytes } from "./wire";

const maxCacheBytes = 1 << 30; // on disk
const cacheName = "shardy shared data";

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
  module(name: Bytes, options: DownloadOptions = {}): Promise<WebAssembly.Module> {
    return this.compiled.get(hex(name), 1, async () => WebAssembly.compile(await download(name, options)));
  }

  /**
   * shared returns shared data as blobs that the browser keeps on disk. Only one part at a time is
   * loaded into memory.
   */
  async shared(list: Shared[], options: DownloadOptions): Promise<Blob[]> {
    const parts: Blob[] = [];
    for (const s of list) parts.push(await this.data.get(hex(s.sha256), s.size, () => loadShared(s, options)));
    return parts;
  }
}

async function loadShared(s: Shared, options: DownloadOptions): Promise<Blob> {
  const address = `/blob/${hex(s.sha256)}`;
  const cache = await caches.open(cacheName).catch(() => undefined); // the browser may deny disk storage
  const old = await (await cache?.match(address))?.blob();
  if (old?.size === s.size && bytesEqual(await sha256(new Uint8Array(await old.arrayBuffer())), s.sha256)) return old;
  const data = await download(s.sha256, { ...options, ...s });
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
