// Package card runs kernels on this machine's GPU through an installed Chromium.
//
// Every output comes from the GPU, and a failure is returned with its cause. The browser has no
// access to this program except for one page, with its module and input, which is served on a
// loopback address under a random path.
package card

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/gateway/browser"
	"github.com/shardy-network/orchestrator/gateway/browser/headless"
)

// ErrNone means that Chromium is installed but offers no GPU.
var ErrNone = errors.New("no GPU is available in Chromium on this machine (see chrome://gpu for the reason)")

// GPU is a browser that was started to give access to the GPU. It runs one kernel at a time, and is
// not safe for concurrent use.
type GPU struct {
	Name string // as reported by the browser; may be empty

	browser  context.Context
	cleanups []func()

	mu            sync.Mutex // guards module, input and output
	module, input []byte
	output        []byte
}

// page is a minimal HTML page that runs kernels with browser.Thread, the Web Worker script of the
// page at /join. It uses no other part of that page.
const page = `<!doctype html><title>GPU</title><script>
const thread = new Worker("thread.js"), get = async (name) => new Uint8Array(await (await fetch(name)).arrayBuffer());
globalThis.adapterName = async () => {
  const adapter = await navigator.gpu?.requestAdapter();
  return adapter ? "=" + [adapter.info?.vendor, adapter.info?.architecture, adapter.info?.description].filter(Boolean).join(" ") : "";
};
globalThis.compute = async (fuel) => {
  const request = { module: await WebAssembly.compile(await get("module")), shared: [], input: await get("input"), fuel: BigInt(fuel), maxOutput: 2 ** 30, gpu: true };
  const begin = performance.now(), reply = await new Promise((done, fail) => {
    thread.onmessage = (e) => done(e.data);
    thread.onerror = (e) => fail(new Error(e.message));
    thread.postMessage(request);
  });
  const ms = performance.now() - begin;
  if (reply.failure) throw new Error(reply.failure);
  await fetch("output", { method: "POST", body: reply.result.output });
  return ms;
};
</script>`

// Open starts the browser and checks that it has a GPU. The flags are added after the default ones.
func Open(ctx context.Context, flags ...chromedp.ExecAllocatorOption) (*GPU, error) {
	c := &GPU{}
	if err := c.open(ctx, flags); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *GPU) open(ctx context.Context, flags []chromedp.ExecAllocatorOption) error {
	path, err := headless.Find()
	if err != nil {
		return err
	}
	profile, err := os.MkdirTemp("", "shardy-card-")
	if err != nil {
		return err
	}
	c.cleanups = append(c.cleanups, func() { _ = os.RemoveAll(profile) })
	address, err := c.serve(ctx)
	if err != nil {
		return err
	}
	browser, stop := chromedp.NewExecAllocator(ctx, append(headless.Options(path, profile), flags...)...)
	c.cleanups = append(c.cleanups, stop)
	c.browser, stop = chromedp.NewContext(browser)
	c.cleanups = append(c.cleanups, stop)
	if err := chromedp.Do(c.browser, chromedp.Navigate(address)); err != nil {
		return fmt.Errorf("start Chromium: %w", err)
	}
	name, err := chromedp.Run(c.browser, chromedp.Evaluate[string]("adapterName()", chromedp.EvalAwaitPromise))
	if err != nil {
		return fmt.Errorf("ask Chromium for a GPU: %w", err)
	}
	if name == "" {
		return ErrNone
	}
	c.Name = name[1:]
	return nil
}

// Close stops the browser.
func (c *GPU) Close() {
	for len(c.cleanups) > 0 {
		last := len(c.cleanups) - 1
		c.cleanups[last]()
		c.cleanups = c.cleanups[:last]
	}
}

// serve starts a loopback server for the page and its data, and returns the page's URL. The random
// path keeps other local programs out.
func (c *GPU) serve(ctx context.Context) (address string, err error) {
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	root, mux := "/"+rand.Text()+"/", http.NewServeMux()
	handle := func(name, kind string, data func() []byte) {
		mux.HandleFunc("GET "+root+name, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", kind)
			c.mu.Lock()
			defer c.mu.Unlock()
			_, _ = w.Write(data()) // fails only if the browser has disconnected
		})
	}
	handle("{$}", "text/html", func() []byte { return []byte(page) })
	handle("thread.js", "text/javascript", browser.Thread)
	handle("module", "application/wasm", func() []byte { return c.module })
	handle("input", "application/octet-stream", func() []byte { return c.input })
	mux.HandleFunc("POST "+root+"output", func(w http.ResponseWriter, r *http.Request) {
		data, err := io.ReadAll(http.MaxBytesReader(w, r.Body, wgsl.MaxResult))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.output = data
	})
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	go func() { _ = server.Serve(listener) }() // returns when the server is closed
	c.cleanups = append(c.cleanups, func() { _ = server.Close() })
	return "http://" + listener.Addr().String() + root, nil
}

// Run runs k on an input of exactly k.Input() bytes, and returns the output and the time that the
// GPU took.
func (c *GPU) Run(ctx context.Context, k *wgsl.Kernel, input []byte) (output []byte, took time.Duration, err error) {
	if len(input) != k.Input() {
		return nil, 0, fmt.Errorf("the kernel needs an input of %d bytes, got %d", k.Input(), len(input))
	}
	_, module, _ := k.Twin()
	c.mu.Lock()
	c.module, c.input, c.output = module, input, nil
	c.mu.Unlock()
	run, stop := context.WithCancel(c.browser)
	defer stop()
	defer context.AfterFunc(ctx, stop)()
	ms, err := chromedp.Run(run, chromedp.Evaluate[float64](fmt.Sprintf("compute(%q)", fmt.Sprint(k.Cost())), chromedp.EvalAwaitPromise))
	if ctx.Err() != nil {
		return nil, 0, ctx.Err()
	}
	if err != nil {
		why, _, _ := strings.Cut(err.Error(), "\n")
		return nil, 0, fmt.Errorf("GPU run failed: %s", why)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.output) != k.Output() {
		return nil, 0, fmt.Errorf("the GPU returned %d bytes, want %d", len(c.output), k.Output())
	}
	return c.output, time.Duration(ms * float64(time.Millisecond)), nil
}
