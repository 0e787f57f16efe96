// Package browsertest lets tests look at pages with a real Chromium.
//
// It promises that a test without a Chromium skips, and fails in CI, and that each browser has a profile of its own, which
// its tabs share. It waits for what a page says, never for a time.
package browsertest

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/gateway/browser/headless"
)

// Card gives a browser a graphics card that is a program, and computes everywhere alike.
var SoftwareGPU = []chromedp.ExecAllocatorOption{
	chromedp.Flag("enable-unsafe-webgpu", true), chromedp.Flag("use-webgpu-adapter", "swiftshader"),
}

// Need returns the path of Chromium, or skips the test.
func Need(t testing.TB) string {
	t.Helper()
	path, err := headless.Find()
	if err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatalf("install it for the tests of pages: %v", err)
		}
		t.Skip(err)
	}
	return path
}

// Start starts Chromium with further flags ("name=value"). It ends with the test.
func Start(t testing.TB, flags ...chromedp.ExecAllocatorOption) context.Context {
	t.Helper()
	path := Need(t)
	opts := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.NoSandbox, chromedp.Flag("disable-dev-shm-usage", true))
	ctx, stop := chromedp.NewExecAllocator(context.Background(), append(opts, flags...)...)
	t.Cleanup(stop)
	ctx, stop = chromedp.NewContext(ctx)
	t.Cleanup(stop)
	if err := chromedp.Do(ctx); err != nil {
		t.Fatalf("start Chromium: %v", err)
	}
	return ctx
}

// Tab is a page in a browser.
type Tab struct {
	testing.TB
	Context context.Context
	Timeout time.Duration // for what Await waits for
	close   func()
}

// Open opens a tab at an address.
func Open(t testing.TB, browser context.Context, address string, timeout time.Duration) *Tab {
	t.Helper()
	ctx, stop := chromedp.NewContext(browser)
	t.Cleanup(stop)
	if err := chromedp.Do(ctx); err != nil { // the tab lives as long as the context of its first step
		t.Fatal(err)
	}
	b := &Tab{TB: t, Context: ctx, Timeout: timeout, close: stop}
	b.Do(chromedp.Navigate(address))
	return b
}

// Close closes the tab, as its visitor does.
func (b *Tab) Close() { b.close() }

// Download runs a script that saves a file, and returns where that file is once it is whole.
func (b *Tab) Download(script, name string) string {
	b.Helper()
	dir := b.TempDir()
	if _, err := chromedp.Call(b.Context, browser.SetDownloadBehavior, browser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: dir}); err != nil {
		b.Fatal(err)
	}
	Say[any](b, script+"; null")
	file := filepath.Join(dir, name)
	for end := time.Now().Add(b.Timeout); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if _, err := os.Stat(file); err == nil { // until then it has another name
			return file
		}
	}
	b.Fatalf("%s was not saved", name)
	return ""
}

// Do takes steps that must succeed.
func (b *Tab) Do(steps ...chromedp.Action[chromedp.Void]) {
	b.Helper()
	ctx, stop := context.WithTimeout(b.Context, b.Timeout)
	defer stop()
	if err := chromedp.Do(ctx, steps...); err != nil {
		b.Fatal(err)
	}
}

// Say is the value of a script, which may be a promise.
func Say[T any](b *Tab, script string) T {
	b.Helper()
	ctx, stop := context.WithTimeout(b.Context, b.Timeout)
	defer stop()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[T](script, chromedp.EvalAwaitPromise))
	if err != nil {
		b.Fatalf("%.200s: %v", script, err)
	}
	return v
}

// Await waits until a script says true, also across a navigation.
func (b *Tab) Await(script string) {
	b.Helper()
	ctx, stop := context.WithTimeout(b.Context, b.Timeout)
	defer stop()
	var err error
	for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		var ok bool
		if ok, err = chromedp.Run(ctx, chromedp.Evaluate[bool](script)); err == nil && ok {
			return
		}
	}
	b.Fatalf("waited in vain for %s: %v\n%s", script, err, Say[string](b, "document.body.innerText"))
}
