// Package headless runs the orchestrator's /join page, which turns a browser tab into a worker, in
// an installed Chromium without a window. This lets a machine without a display contribute its GPU
// through the browser's WebGPU implementation.
package headless

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/gateway/browser/jointab"
)

// ErrNoBrowser means that no Chromium executable was found.
var ErrNoBrowser = jointab.ErrNoBrowser

// ErrRoot means that the process runs as root, for which Chromium has no sandbox.
var ErrRoot = jointab.ErrRoot

// Sandboxed returns ErrRoot if the process runs as root, and nil otherwise.
func Sandboxed() error { return jointab.Sandboxed() }

// Find returns the path of an installed Chromium.
func Find() (string, error) { return jointab.Find() }

// Config configures a headless browser worker. Server and Profile are required.
type Config struct {
	Server  string        // the orchestrator's base URL
	Profile string        // the browser's profile directory, which holds the worker's key
	Drain   time.Duration // how long Run waits for running tasks after its context has ended
	Log     *slog.Logger
	Flags   []chromedp.ExecAllocatorOption // added after the default flags

	Invitation string // an invitation to a pool, or empty
}

// Run runs the worker until ctx ends, and then waits at most cfg.Drain for it to finish or return
// its tasks. It returns an error if the browser exits or the page cannot work.
func Run(ctx context.Context, cfg Config) error {
	path, err := Find()
	if err != nil {
		return err
	}
	browser, stop := chromedp.NewExecAllocator(context.WithoutCancel(ctx), append(options(path, cfg), cfg.Flags...)...)
	defer stop()
	browser, stop = chromedp.NewContext(browser)
	defer stop()
	return jointab.Work(ctx, tab{browser: browser}, jointab.Config{
		Server:     cfg.Server,
		Drain:      cfg.Drain,
		Log:        cfg.Log,
		Invitation: cfg.Invitation,
	})
}

// tab implements [jointab.Tab] for a browser that chromedp has started.
type tab struct{ browser context.Context }

func (t tab) Navigate(_ context.Context, url string) error {
	return chromedp.Do(t.browser, chromedp.Navigate(url))
}

func (t tab) Evaluate(ctx context.Context, script string) (any, error) {
	call, cancel := context.WithCancel(t.browser)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	return chromedp.Run(call, chromedp.Evaluate[any](script))
}

// Options returns the flags that start Chromium with WebGPU and without a window.
func Options(path, profile string) []chromedp.ExecAllocatorOption {
	return append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.UserDataDir(profile),
		chromedp.Flag("enable-unsafe-webgpu", true), chromedp.Flag("enable-features", "Vulkan"),
		chromedp.Flag("disable-vulkan-surface", true))
}

func options(path string, cfg Config) []chromedp.ExecAllocatorOption {
	opts := Options(path, cfg.Profile)
	if strings.HasPrefix(cfg.Server, "http:") { // otherwise a page without TLS has no access to cryptography
		opts = append(opts, chromedp.Flag("unsafely-treat-insecure-origin-as-secure", cfg.Server))
	}
	return opts
}
