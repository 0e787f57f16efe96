package browser

import (
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
)

// downloadScript downloads a module of eight bytes in virtual time, until a download succeeds or
// no responses are left. It returns the offset of each request and the outcome of each download.
//
// Each argument after the mirrors describes a response: the number of bytes that arrive, one every 20 s, and what
// happens then. A response of 0 bytes has no headers either.
const downloadScript = `
import { BlobCache } from "./blobcache";
import { sha256 } from "./signed";
const module = new Uint8Array([0, 97, 115, 109, 1, 0, 0, 0]), timers = new Set(), realTimeout = setTimeout;
let now = 0;
performance.now = () => now;
globalThis.setTimeout = (f, delay) => { const timer = { f, at: now + delay }; timers.add(timer); return timer; };
globalThis.clearTimeout = (timer) => timers.delete(timer);
globalThis.download = async (mirrors, ...responses) => {
  const log = [], cache = new BlobCache(), name = await sha256(module);
  let stalled = false, finished = false;
  globalThis.fetch = (url, { headers, signal }) => new Promise((resolve, reject) => {
    const [count, end] = responses.shift() ?? [0, "break"], from = Number(headers?.Range?.match(/\d+/)[0] ?? 0);
    log.push(url.includes("/mirror/") ? "m" + from : from);
    let body;
    const stream = new ReadableStream({ start: (c) => body = c });
    const fail = (e) => { stalled = false; reject(e); body.error(e); };
    signal?.addEventListener("abort", () => fail(signal.reason));
    if (count) resolve(new Response(stream, { status: from ? 206 : 200 }));
    const step = (at) => {
      if (signal?.aborted) return;
      if (at < from + count) {
        body.enqueue(module.slice(at, at + 1));
        setTimeout(() => step(at + 1), 20_000);
      } else if (end === "close") body.close();
      else if (end === "break") fail(new TypeError("network error"));
      else stalled = true;
    };
    step(from);
  });
  void (async () => {
    do log.push(await cache.module(name, { mirrors }).then(() => "compiled", () => "failed"));
    while (log.at(-1) === "failed" && responses.length);
    finished = true;
  })();
  for (;;) {
    await new Promise((resolve) => realTimeout(resolve)); // lets the page handle the previous timer
    const [next] = [...timers].sort((a, b) => a.at - b.at);
    if (finished) return log.join(" ");
    if (!next && stalled) return log.join(" ") + " hangs";
    if (!next) continue;
    timers.delete(next);
    now = next.at;
    next.f();
  }
};
`

func TestDownloadsResumeAndTimeOutOnlyWithoutProgress(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	tab := openScript(t, downloadScript)
	for _, c := range []struct{ name, responses, want string }{
		{"slow", `[8, "close"]`, "0 compiled"},
		{"stalled before the headers", `[0, "stall"], [8, "close"]`, "0 0 compiled"},
		{"stalled in the body", `[3, "stall"], [5, "close"]`, "0 3 compiled"},
		{"broken after every byte", `...Array(7).fill([1, "break"]), [1, "close"]`, "0 1 2 3 4 5 6 7 compiled"},
		{"offline for longer than the retries", `[3, "break"], ...Array(4).fill([0, "break"]), [5, "close"]`, "0 3 3 3 3 failed 3 compiled"},
	} {
		if got := browsertest.Say[string](tab, "download([], "+c.responses+")"); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestDownloadsFallBackFromAMirror(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for _, c := range []struct{ name, responses, want string }{
		{"down", `[0, "break"], [8, "close"]`, "m0 0 compiled"},
		{"silent, and down when it is tried again", `[0, "stall"], [8, "close"], [0, "break"], [7, "close"]`, "m0 0 m2 2 compiled"},
		{"as slow as the orchestrator", `[8, "close"], [7, "close"], [0, "break"], [6, "close"]`, "m0 1 m2 2 compiled"},
	} {
		tab := openScript(t, downloadScript) // A page remembers the speed of its sources.
		if got := browsertest.Say[string](tab, `download(["https://mirror.example"], `+c.responses+")"); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
