// Package headless opens the page for workers in an installed Chromium that shows no window. So a machine without a screen lends
// its graphics card, which this program reaches in no other way.
package headless

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/chromedp/chromedp"
)

// ErrNoBrowser is the answer where no Chromium is installed.
var ErrNoBrowser = errors.New("no Chromium is installed: it is looked for as " + strings.Join(executableNames, ", "))

// ErrRoot refuses to start a browser that would have no sandbox.
var ErrRoot = errors.New("root has no sandbox in Chromium: do this as another user")

// Sandboxed returns ErrRoot for root.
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

// Config of a browser. Server and Profile are needed.
type Config struct {
	Server  string // the orchestrator
	Profile string // folder of the browser: the worker's key lies there
	Drain   time.Duration
	Log     *slog.Logger
	Flags   []chromedp.ExecAllocatorOption // after those of this package
}

// patience is how long the page may take until its button can be pressed.
const loadTimeout = time.Minute

// Run works until ctx ends, and then hands back what it has. An error says that the browser has ended, or why the page cannot
// work.
func Run(ctx context.Context, cfg Config) error {
	path, err := Find()
	if err != nil {
		return err
	}
	browser, stop := chromedp.NewExecAllocator(context.WithoutCancel(ctx), append(options(path, cfg), cfg.Flags...)...)
	defer stop()
	browser, stop = chromedp.NewContext(browser)
	defer stop()
	if err := chromedp.Do(browser, chromedp.Navigate(cfg.Server+"/join")); err != nil {
		return fmt.Errorf("open the page for workers: %w", err)
	}
	if err := pressStart(ctx, browser); err != nil {
		return err
	}
	if err := logStatus(ctx, browser, cfg.Log); ctx.Err() == nil {
		return err
	}
	return pressStop(browser, cfg.Drain)
}

// Options are what it takes to have WebGPU without a window.
func Options(path, profile string) []chromedp.ExecAllocatorOption {
	return append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.UserDataDir(profile),
		chromedp.Flag("enable-unsafe-webgpu", true), chromedp.Flag("enable-features", "Vulkan"), chromedp.Flag("disable-vulkan-surface", true))
}

func options(path string, cfg Config) []chromedp.ExecAllocatorOption {
	opts := Options(path, cfg.Profile)
	if strings.HasPrefix(cfg.Server, "http:") { // pages without TLS have no cryptography otherwise
		opts = append(opts, chromedp.Flag("unsafely-treat-insecure-origin-as-secure", cfg.Server))
	}
	return opts
}

const startedScript = `document.getElementById("go").textContent === "Stop"`

// begin presses the button as soon as that is possible.
func pressStart(ctx, browser context.Context) error {
	deadline, stop := context.WithTimeout(ctx, loadTimeout)
	defer stop()
	for {
		ok, err := chromedp.Run(browser, chromedp.Evaluate[bool](`(b => { if (!b.disabled) b.click(); return !b.disabled })(document.getElementById("go"))`))
		if err != nil {
			return fmt.Errorf("the page for workers: %w", err)
		}
		if ok {
			return nil
		}
		if pause(deadline, 100*time.Millisecond) != nil {
			why, err := chromedp.Run(browser, chromedp.Evaluate[string](statusScript))
			return errors.Join(fmt.Errorf("the page for workers cannot work: %s", why), err)
		}
	}
}

const statusScript = `document.getElementById("state-name").textContent + ": " + document.getElementById("state-why").textContent`

// follow logs what the page says of itself, until ctx or the browser ends.
func logStatus(ctx, browser context.Context, log *slog.Logger) error {
	last := ""
	for {
		now, err := chromedp.Run(browser, chromedp.Evaluate[string](statusScript))
		if err != nil {
			return fmt.Errorf("the browser has ended: %w", err)
		}
		if state, _, _ := strings.Cut(now, ":"); state != last {
			log.Info("browser", "says", now)
			last = state
		}
		if err := pause(ctx, time.Second); err != nil {
			return err
		}
	}
}

// end presses the button again, and gives the page time to say goodbye.
func pressStop(browser context.Context, drain time.Duration) error {
	deadline, stop := context.WithTimeout(browser, drain)
	defer stop()
	const script = `(b => { if (` + startedScript + `) b.click(); return document.getElementById("tasks").rows.length === 0 })(document.getElementById("go"))`
	for {
		if done, err := chromedp.Run(deadline, chromedp.Evaluate[bool](script)); err != nil || done {
			return nil // what it still had is given to others as soon as its connection is closed
		}
		if pause(deadline, 100*time.Millisecond) != nil {
			return nil
		}
	}
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
