// Modules and shared data by their SHA-256: fetched once, checked, and kept. The browser's own cache has modules, because
// their address never changes; shared data comes under a new ticket each time, so that it is kept here.
import type { Shared } from "./protocol";
import { hex, bytesEqual, sha256 } from "./signed";
import type { Bytes } from "./wire";

const maxDownloadBytes = 256 << 20; // of one download
const maxCacheBytes = 1 << 30; // on disk
const cacheName = "shardy shared data";
const maxAttempts = 5;

/** Shelf makes each thing once for all who want it, and remembers the newest, as far as there is room. */
class PromiseCache<T> {
  private readonly entries = new Map<string, { promise: Promise<T>; size: number }>(); // the newest is the last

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
    if (!old) entry.promise.catch(() => this.entries.get(name) === entry && this.remove(name)); // the next one tries again
    return entry.promise;
  }

  private remove(name: string): void {
    this.free += this.entries.get(name)?.size ?? 0;
    this.entries.delete(name);
  }
}

export class BlobCache {
  private readonly compiled = new PromiseCache<WebAssembly.Module>(16); // of 64 MiB at most, and mostly of some KiB
  private readonly data = new PromiseCache<Blob>(512 << 20); // bytes

  /** module returns a compiled module: the same for all threads. */
  module(name: Bytes): Promise<WebAssembly.Module> {
    return this.compiled.get(hex(name), 1, async () => WebAssembly.compile(await download(name, "")));
  }

  /** shared returns the content of shared data, which the browser keeps on disk: one part after the other is in memory. */
  async shared(list: Shared[]): Promise<Blob[]> {
    const parts: Blob[] = [];
    for (const s of list) parts.push(await this.data.get(hex(s.sha256), s.size, () => loadShared(s)));
    return parts;
  }
}

async function loadShared(s: Shared): Promise<Blob> {
  const address = `/blob/${hex(s.sha256)}`;
  const cache = await caches.open(cacheName).catch(() => undefined); // a browser may refuse its disk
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
      // the disk is full: memory has to do
    }
  }
  return new Blob([data]);
}

/** makeRoom takes the oldest away until there is room for more. */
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

/** fetched downloads a blob and holds it against its name. A download that broke off goes on where it did. */
async function download(name: Bytes, ticket: string): Promise<Bytes> {
  const parts: Bytes[] = [];
  for (let attempt = 1, size = 0; ; attempt++) {
    try {
      const response = await fetch(`/blob/${hex(name)}${ticket}`, size ? { headers: { Range: `bytes=${size}-` } } : {});
      if (response.status >= 400 && response.status < 500) throw new PermanentError(`the orchestrator refuses the content: ${response.status}`);
      if (!response.ok || !response.body) throw new Error(`the orchestrator answers with ${response.status}`);
      if (response.status !== 206) size = parts.length = 0;
      for (const r = response.body.getReader(); ;) {
        const { done, value } = await r.read();
        if (done) break;
        if ((size += value.length) > maxDownloadBytes) throw new PermanentError("the content is too large");
        parts.push(value);
      }
      break;
    } catch (e) {
      if (e instanceof PermanentError || attempt === maxAttempts) throw e;
      await new Promise((resolve) => setTimeout(resolve, Math.random() * 250 * 2 ** attempt));
    }
  }
  const data = new Uint8Array(await new Blob(parts).arrayBuffer());
  if (!bytesEqual(await sha256(data), name)) throw new Error("the content does not have the hash that names it");
  return data;
}

class PermanentError extends Error {}
