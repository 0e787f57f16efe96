// Package jointab operates an orchestrator's /join page in a headless Chromium.
//
// It does not use chromedp, whose bindings for the whole DevTools protocol would make shardy-worker larger and
// slower to build. Package headless offers the same to programs that want chromedp's options.
//
// This package is not offered to other programs, and may change in any release.
package jointab

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// Config configures a browser worker. Server, Profile and Log are required.
type Config struct {
	Server     string        // the orchestrator's base URL
	Profile    string        // the browser's profile directory, which holds the worker's key
	Drain      time.Duration // how long to wait for running tasks after the context has ended
	Log        *slog.Logger
	Flags      []string          // added to Chromium's command line
	Invitation string            // an invitation to a pool, or empty
	Storage    map[string]string // entries of localStorage that Run sets before the page runs
}

// A Tab is a page of a running browser. Its methods are not called concurrently.
type Tab interface {
	// Navigate returns when the page has loaded.
	Navigate(ctx context.Context, url string) error
	// Evaluate returns the value of a JavaScript expression.
	Evaluate(ctx context.Context, script string) (any, error)
}

// Run starts an installed Chromium, and calls [Work] for a tab of it.
func Run(ctx context.Context, cfg Config) error {
	browser, err := startChromium(cfg)
	if err != nil {
		return err
	}
	defer browser.close()
	if err := browser.openTab(ctx, cfg.Storage); err != nil {
		return fmt.Errorf("open a tab: %w", err)
	}
	return Work(ctx, browser, cfg)
}

// Work runs the worker until ctx ends, and then waits at most cfg.Drain for it to finish or return its tasks. It
// returns an error if the browser exits or the page cannot work.
func Work(ctx context.Context, tab Tab, cfg Config) error {
	page := cfg.Server + "/join"
	if cfg.Invitation != "" {
		page += "#invitation=" + cfg.Invitation
	}
	if err := tab.Navigate(ctx, page); err != nil {
		return fmt.Errorf("open the join page: %w", err)
	}
	if err := pressStart(ctx, tab); err != nil {
		return err
	}
	if err := logStatus(ctx, tab, cfg.Log); ctx.Err() == nil {
		return err
	}
	return pressStop(context.WithoutCancel(ctx), tab, cfg.Drain)
}

func evaluate[T any](ctx context.Context, tab Tab, script string) (T, error) {
	value, err := tab.Evaluate(ctx, script)
	typed, ok := value.(T)
	if err == nil && !ok {
		err = fmt.Errorf("the page returned %T, want %T", value, typed)
	}
	return typed, err
}

// loadTimeout is how long the page may take to enable its Start button.
const loadTimeout = time.Minute

const startedScript = `document.getElementById("go").textContent === "Stop"`

// pressStart presses the Start button as soon as it is enabled.
func pressStart(ctx context.Context, tab Tab) error {
	deadline, stop := context.WithTimeout(ctx, loadTimeout)
	defer stop()
	for {
		ok, err := evaluate[bool](context.WithoutCancel(ctx), tab,
			`(b => { if (!b.disabled) b.click(); return !b.disabled })(document.getElementById("go"))`)
		if err != nil {
			return fmt.Errorf("start the worker on the join page: %w", err)
		}
		if ok {
			return nil
		}
		if ctxtime.Sleep(deadline, 100*time.Millisecond) != nil {
			why, err := evaluate[string](context.WithoutCancel(ctx), tab, statusScript)
			return errors.Join(fmt.Errorf("the join page cannot start the worker: %s", why), err)
		}
	}
}

const statusScript = `document.getElementById("state-name").textContent + ": " + document.getElementById("state-why").textContent`

// logStatus logs each change of the page's state, until ctx ends or the browser exits.
func logStatus(ctx context.Context, tab Tab, log *slog.Logger) error {
	last := ""
	for {
		now, err := evaluate[string](context.WithoutCancel(ctx), tab, statusScript)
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
func pressStop(ctx context.Context, tab Tab, drain time.Duration) error {
	deadline, stop := context.WithTimeout(ctx, drain)
	defer stop()
	const script = `(b => { if (` + startedScript +
		`) b.click(); return document.getElementById("tasks").rows.length === 0 })(document.getElementById("go"))`
	for {
		if done, err := evaluate[bool](deadline, tab, script); err != nil || done {
			return nil // any remaining tasks are reassigned when the connection closes
		}
		if ctxtime.Sleep(deadline, 100*time.Millisecond) != nil {
			return nil
		}
	}
}
