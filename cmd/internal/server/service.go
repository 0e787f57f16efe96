package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/cmd/internal/server/autotls"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/durable"
)

const (
	unit         = "shardy.service"
	group        = "shardy"
	startTimeout = 5 * time.Minute
	pollInterval = 200 * time.Millisecond
)

var errExited = errors.New("the orchestrator has exited")

// PrepareTokens calls create if the token file is missing, and lets the service read the file.
//
// It changes only a regular file beside ConfigFile, where the unit cannot write. Elsewhere, the service might replace
// the file with a link, and root would then grant it access to the link's target.
func (c *Config) PrepareTokens(create func() error) error {
	dir, _ := filepath.Split(c.TokenFile)
	configDir, _ := filepath.Split(ConfigFile)
	info, err := os.Lstat(c.TokenFile)
	switch {
	case errors.Is(err, os.ErrNotExist) && dir != configDir:
		return fmt.Errorf("%s is missing; create it with \"shardy token create\", or set \"tokens\" to a file in %s", c.TokenFile, configDir)
	case errors.Is(err, os.ErrNotExist):
		if err := create(); err != nil {
			return err
		}
	case err != nil:
		return err
	case dir != configDir || !info.Mode().IsRegular():
		return nil
	}
	return share(c.TokenFile)
}

// share lets the service read a file, but not change it.
func share(name string) error {
	g, err := user.LookupGroup(group)
	if err != nil {
		return fmt.Errorf("%w; install the package shardy-server", err)
	}
	id, err := strconv.Atoi(g.Gid)
	if err != nil {
		return err
	}
	if err := os.Chown(name, -1, id); err != nil {
		return err
	}
	return os.Chmod(name, 0o640)
}

// Apply writes the configuration, restarts the service, waits until it is ready, and enables it at boot. If the
// orchestrator exits instead, the configuration and the service return to their previous state.
func (c *Config) Apply(ctx context.Context) error {
	previous, err := subState(ctx)
	if err != nil {
		return err
	}
	if err := install(ctx, c.after, "restart"); err != nil {
		return err
	}
	err = await(ctx, "ready", c.isReady)
	if errors.Is(err, errExited) {
		action := "stop"
		if previous == running || previous == awaitingRestart {
			action = "restart"
		}
		return errors.Join(fmt.Errorf("the settings were not changed, because %w", err), install(ctx, c.before, action))
	}
	if err != nil {
		return err
	}
	_, err = run(ctx, "systemctl", "enable", unit)
	return err
}

// AwaitCertificate waits until the orchestrator has a valid certificate, or has failed to obtain one.
func (c *Config) AwaitCertificate(ctx context.Context) error {
	return await(ctx, "serving HTTPS", func(ctx context.Context) (bool, error) { return autotls.Probe(ctx, c.HTTPListen) })
}

// install replaces the configuration atomically, and applies an action of systemctl to the service.
func install(ctx context.Context, content []byte, action string) error {
	name, err := filepath.EvalSymlinks(ConfigFile)
	if err != nil {
		return err
	}
	next := name + ".new"
	if err := durable.Replace(next, content); err != nil {
		return err
	}
	if err := share(next); err != nil {
		return err
	}
	if err := os.Rename(next, name); err != nil {
		return err
	}
	if err := durable.SyncDir(filepath.Dir(name)); err != nil {
		return err
	}
	// This clears systemd's limit on starts. It fails for a unit that is not loaded, which has nothing to clear.
	_, _ = run(ctx, "systemctl", "reset-failed", unit)
	_, err = run(ctx, "systemctl", action, unit)
	return err
}

// isReady needs an answer on both unencrypted ports. Another program may hold one of them, and would answer while the
// orchestrator is still on its way to failing.
func (c *Config) isReady(ctx context.Context) (bool, error) {
	code, cause := status(ctx, c.Listen)
	// AwaitCertificate deals with an expired certificate, which the orchestrator names only if it is otherwise ready.
	if code != http.StatusOK && !strings.HasPrefix(cause, autotls.ErrExpired.Error()) {
		return false, nil
	}
	code, _ = status(ctx, c.HTTPListen)
	return code != 0, nil
}

// status returns the status code and the body of /readyz at an address, or 0 if there is no response.
func status(ctx context.Context, address string) (int, string) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/readyz", nil)
	if err != nil {
		return 0, ""
	}
	res, err := (&http.Transport{DisableKeepAlives: true, ResponseHeaderTimeout: 5 * time.Second}).RoundTrip(req)
	if err != nil {
		return 0, ""
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(res.Body, 1<<10)) // The caller asks again.
	return res.StatusCode, string(body)
}

// await polls a condition for as long as the service runs.
func await(ctx context.Context, state string, reached func(context.Context) (bool, error)) error {
	for start := time.Now(); time.Since(start) < startTimeout; {
		current, err := subState(ctx)
		if err != nil {
			return err
		}
		if current != running {
			return fmt.Errorf("%w: %s (see \"journalctl -u shardy\")", errExited, lastOutput(ctx))
		}
		if done, err := reached(ctx); done || err != nil {
			return err
		}
		if err := ctxtime.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
	return fmt.Errorf("the orchestrator is not %s after %s; see \"journalctl -u shardy\"", state, startTimeout)
}

// These are values of subState.
const (
	running         = "running"
	awaitingRestart = "auto-restart"
)

func subState(ctx context.Context) (string, error) {
	return run(ctx, "systemctl", "show", "--value", "--property=SubState", unit)
}

// lastOutput returns the orchestrator's last error message, if the journal is available.
func lastOutput(ctx context.Context) string {
	_, _ = run(ctx, "journalctl", "--sync")
	text, _ := run(ctx, "journalctl", "--identifier=shardy", "--lines=5", "--output=cat")
	const prefix = "\nshardy: "
	text = "\n" + text
	if i := strings.LastIndex(text, prefix); i >= 0 {
		text, _, _ = strings.Cut(text[i+len(prefix):], "\n")
	}
	return strings.TrimSpace(text)
}

func run(ctx context.Context, program string, args ...string) (string, error) {
	var diagnostics strings.Builder
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stderr = &diagnostics
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", program, args[0], err, strings.TrimSpace(diagnostics.String()))
	}
	return strings.TrimSpace(string(out)), nil
}
