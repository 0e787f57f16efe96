// Package browsertest drives a real Chromium in tests of web pages.
//
// If Chromium is not installed, a test is skipped, or fails when running in CI. Each browser has
// its own profile, which its tabs share. The helpers wait for conditions on the page, never for a
// fixed time.
//
// This package is not offered to other programs, and may change in any release.
package browsertest

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/headless"
)

// SoftwareGPU holds the flags that give a browser a software GPU, which behaves the same on every
// machine.
var SoftwareGPU = []chromedp.ExecAllocatorOption{
	chromedp.Flag("enable-unsafe-webgpu", true), chromedp.Flag("use-webgpu-adapter", "swiftshader"),
}

// Need returns the path of Chromium. If there is none, it ends the test as soaktest.NeedExtra does.
func Need(t testing.TB) string {
	t.Helper()
	path, err := headless.Find()
	soaktest.NeedExtra(t, err)
	return path
}

// Start starts Chromium with the given additional flags, and stops it when the test ends.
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

// Tab is an open browser tab. Its methods fail the test on error.
type Tab struct {
	testing.TB
	Context context.Context
	Timeout time.Duration // limit for each wait or action
	close   func()
}

// Open opens a new tab and loads the given URL.
func Open(t testing.TB, browser context.Context, address string, timeout time.Duration) *Tab {
	t.Helper()
	ctx, stop := chromedp.NewContext(browser)
	t.Cleanup(stop)
	if err := chromedp.Do(ctx); err != nil { // the tab lives as long as the context of its first action
		t.Fatal(err)
	}
	b := &Tab{TB: t, Context: ctx, Timeout: timeout, close: stop}
	b.Do(chromedp.Navigate(address))
	return b
}

// Close closes the tab, as a user would.
func (b *Tab) Close() { b.close() }

// Download runs a script that saves a file, waits for the download to finish, and returns the
// file's path.
func (b *Tab) Download(script, name string) string {
	b.Helper()
	dir := b.TempDir()
	if _, err := chromedp.Call(b.Context, browser.SetDownloadBehavior, browser.SetDownloadBehaviorParams{Behavior: "allow", DownloadPath: dir}); err != nil {
		b.Fatal(err)
	}
	Say[any](b, script+"; null")
	file := filepath.Join(dir, name)
	for end := time.Now().Add(b.Timeout); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if _, err := os.Stat(file); err == nil { // an incomplete download has a different name
			return file
		}
	}
	b.Fatalf("%s was not saved", name)
	return ""
}

// Do runs actions that must succeed.
func (b *Tab) Do(steps ...chromedp.Action[chromedp.Void]) {
	b.Helper()
	ctx, stop := context.WithTimeout(b.Context, b.Timeout)
	defer stop()
	if err := chromedp.Do(ctx, steps...); err != nil {
		b.Fatal(err)
	}
}

// Say evaluates a script and returns its value. If the value is a promise, Say awaits it.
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

// Await polls until a script evaluates to true. It keeps polling across navigations.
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
	b.Fatalf("timed out waiting for %s: %v\n%s", script, err, Say[string](b, "document.body.innerText"))
}
