// Package headless runs the orchestrator's /join page, which turns a browser tab into a worker, in
// an installed Chromium without a window. This lets a machine without a display contribute its GPU
// through the browser's WebGPU implementation.
package headless

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"time"

	cdppage "github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// ErrNoBrowser means that no Chromium executable was found.
var ErrNoBrowser = errors.New("cannot find Chromium: PATH contains none of " + strings.Join(executableNames, ", "))

// ErrRoot means that the process runs as root, for which Chromium has no sandbox.
var ErrRoot = errors.New("cannot run Chromium as root, because it then has no sandbox: run this command as another user")

// Sandboxed returns ErrRoot if the process runs as root, and nil otherwise.
func Sandboxed() error {
	if os.Getuid() == 0 {
		return ErrRoot
	}
	return nil
}

var executableNames = []string{"chromium", "chromium-browser", "google-chrome", "chrome"}

// Find returns the path of an installed Chromium.
func Find() (string, error) {
	for _, name := range executableNames {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", ErrNoBrowser
}

// Config configures a headless browser worker. Server and Profile are required.
type Config struct {
	Server  string        // the orchestrator's base URL
	Profile string        // the browser's profile directory, which holds the worker's key
	Drain   time.Duration // how long Run waits for running tasks after its context has ended
	Log     *slog.Logger
	Flags   []chromedp.ExecAllocatorOption // added after the default flags

	Invitation string            // an invitation to a pool, or empty
	Storage    map[string]string // entries of localStorage to set before the page runs
}

// loadTimeout is how long the page may take to enable its Start button.
const loadTimeout = time.Minute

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
	if err := presetStorage(browser, cfg.Storage); err != nil {
		return fmt.Errorf("pass the settings to the browser: %w", err)
	}
	page := cfg.Server + "/join"
	if cfg.Invitation != "" {
		page += "#invitation=" + cfg.Invitation
	}
	if err := chromedp.Do(browser, chromedp.Navigate(page)); err != nil {
		return fmt.Errorf("open the join page: %w", err)
	}
	if err := pressStart(ctx, browser); err != nil {
		return err
	}
	if err := logStatus(ctx, browser, cfg.Log); ctx.Err() == nil {
		return err
	}
	return pressStop(browser, cfg.Drain)
}

func presetStorage(browser context.Context, entries map[string]string) error {
	encoded, err := json.Marshal(entries)
	if err != nil {
		return err
	}
	source := fmt.Sprintf("Object.assign(localStorage, %s)", encoded)
	script := cdppage.AddScriptToEvaluateOnNewDocumentParams{Source: source}
	_, err = chromedp.Call(browser, cdppage.AddScriptToEvaluateOnNewDocument, script)
	return err
}

// Options returns the flags that start Chromium with WebGPU and without a window.
func Options(path, profile string) []chromedp.ExecAllocatorOption {
	return append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.UserDataDir(profile),
		chromedp.Flag("enable-unsafe-webgpu", true), chromedp.Flag("enable-features", "Vulkan"), chromedp.Flag("disable-vulkan-surface", true))
}

func options(path string, cfg Config) []chromedp.ExecAllocatorOption {
	opts := Options(path, cfg.Profile)
	if strings.HasPrefix(cfg.Server, "http:") { // otherwise a page without TLS has no access to cryptography
		opts = append(opts, chromedp.Flag("unsafely-treat-insecure-origin-as-secure", cfg.Server))
	}
	return opts
}

const startedScript = `document.getElementById("go").textContent === "Stop"`

// pressStart presses the Start button as soon as it is enabled.
func pressStart(ctx, browser context.Context) error {
	deadline, stop := context.WithTimeout(ctx, loadTimeout)
	defer stop()
	for {
		ok, err := chromedp.Run(browser, chromedp.Evaluate[bool](`(b => { if (!b.disabled) b.click(); return !b.disabled })(document.getElementById("go"))`))
		if err != nil {
			return fmt.Errorf("start the worker on the join page: %w", err)
		}
		if ok {
			return nil
		}
		if ctxtime.Sleep(deadline, 100*time.Millisecond) != nil {
			why, err := chromedp.Run(browser, chromedp.Evaluate[string](statusScript))
			return errors.Join(fmt.Errorf("the join page cannot start the worker: %s", why), err)
		}
	}
}

const statusScript = `document.getElementById("state-name").textContent + ": " + document.getElementById("state-why").textContent`

// logStatus logs each change of the page's state, until ctx ends or the browser exits.
func logStatus(ctx, browser context.Context, log *slog.Logger) error {
	last := ""
	for {
		now, err := chromedp.Run(browser, chromedp.Evaluate[string](statusScript))
		if err != nil {
			return fmt.Errorf("the browser exited: %w", err)
		}
		if state, _, _ := strings.Cut(now, ":"); state != last {
			log.Info("browser state changed", "says", now)
			last = state
		}
		if err := ctxtime.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// pressStop presses the Stop button, and waits at most drain until the page has no tasks.
func pressStop(browser context.Context, drain time.Duration) error {
	deadline, stop := context.WithTimeout(browser, drain)
	defer stop()
	const script = `(b => { if (` + startedScript + `) b.click(); return document.getElementById("tasks").rows.length === 0 })(document.getElementById("go"))`
	for {
		if done, err := chromedp.Run(deadline, chromedp.Evaluate[bool](script)); err != nil || done {
			return nil // any remaining tasks are reassigned when the connection closes
		}
		if ctxtime.Sleep(deadline, 100*time.Millisecond) != nil {
			return nil
		}
	}
}
