package workercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/gateway/agent/limits"
)

const (
	stateSuffix    = ".state"
	settingsSuffix = ".settings.json"
	redrawInterval = 500 * time.Millisecond
)

// guestFlags configure the limits, the control endpoint and the display.
type guestFlags struct {
	settings  limits.Settings
	file      string
	stateDir  string
	summary   time.Duration
	noDisplay bool
	screen    *screen // nil without a live display
}

func besideKey(keyFile, suffix string) string { return strings.TrimSuffix(keyFile, ".key") + suffix }

func (f *guestFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	f.settings.Register(flags)
	flags.StringVar(&f.file, "settings-file", "",
		"JSON file with operators, display-name, payout, sandboxes, memory, cache-size and the limits above; "+
			"edits apply at once (default: NAME.settings.json for NAME.key)")
	flags.StringVar(&f.stateDir, "state-dir", "",
		"private directory for the control socket and the data count, or none (default: NAME.state for NAME.key)")
	flags.DurationVar(&f.summary, "summary-interval", 15*time.Minute,
		"time between two summaries in the log while there is no live display; 0 logs none")
	flags.BoolVar(&f.noDisplay, "no-display", false, "do not show the live display in a terminal")
	for name := range controls {
		cmd.AddCommand(controlCommand(name))
	}
}

func groupGuestFlags(cmd *cobra.Command) {
	cmdline.GroupFlags(cmd, "Limit", "cpu-share", "total-memory", "only-idle", "on-battery", "hours", "monthly-data",
		"settings-file")
	cmdline.GroupFlags(cmd, "Status", "state-dir", "summary-interval", "no-display")
}

// logOutput returns the writer for the log, which shares a terminal with the live display.
func (f *guestFlags) logOutput(stderr io.Writer, format string) io.Writer {
	if format == "text" && !f.noDisplay {
		f.screen = newScreen(stderr)
	}
	if f.screen == nil {
		return stderr
	}
	return f.screen
}

func (f *workerFlags) settingsFile() string {
	return cmp.Or(f.guest.file, besideKey(f.keyFile, settingsSuffix))
}

func (f *workerFlags) statePath() string {
	return cmp.Or(f.guest.stateDir, besideKey(f.keyFile, stateSuffix))
}

func (f *workerFlags) settingsSource(cmd *cobra.Command) limits.Source {
	settings := f.guest.settings
	if !f.usesServer(cmd) && len(f.operators.named)+len(f.operators.bootstrap) == 0 {
		settings.Operators = f.servers // The default applies unless the file lists the operators.
	}
	return limits.Source{
		Flags:    settings,
		Given:    cmd.Flags().Changed,
		File:     f.settingsFile(),
		Required: f.guest.file != "",
		Browser:  f.gpu == cmdline.Browser,
		Check: func(s limits.Settings) error {
			_, err := f.namedOperators(s)
			return cmp.Or(err, f.payment.checkPayout(s.Payout, cmd.Flags().Changed("payout")))
		},
		MachineMemory: limits.MachineMemory(),
	}
}

// A stateDir is a locked state directory. It is zero if the worker runs without one.
type stateDir struct {
	path     string
	endpoint *limits.Endpoint
}

func (s stateDir) close() {
	if s.endpoint != nil {
		s.endpoint.Close()
	}
}

// openState locks the state directory. The error matches limits.ErrInUse if another worker has it.
func (f *workerFlags) openState(log *slog.Logger) (stateDir, error) {
	if f.guest.stateDir == "none" {
		return stateDir{}, nil
	}
	endpoint, err := limits.Listen(f.statePath())
	switch {
	case err == nil:
		if !endpoint.Listens() {
			log.Warn(limits.ErrNoSockets.Error())
		}
		return stateDir{path: f.statePath(), endpoint: endpoint}, nil
	case errors.Is(err, limits.ErrInUse):
		return stateDir{}, err
	case f.guest.stateDir != "":
		return stateDir{}, fmt.Errorf("--state-dir: %w", err)
	}
	// The key file may be on a read-only file system.
	log.Warn("pause, resume, finish and status cannot reach this worker; set --state-dir", "error", err)
	return stateDir{}, nil
}

// enterRoster lets the commands for other workers with the same settings find this one, until remove is called.
func (f *workerFlags) enterRoster(state stateDir, log *slog.Logger) (remove func()) {
	self := limits.Member{PID: os.Getpid(), StateDir: resolve("", state.path)}
	remove, err := limits.RosterOf(resolve("", f.settingsFile())).Add(self)
	if err != nil {
		log.Warn("pausing another worker with the same settings will not pause this one", "error", err)
		return func() {}
	}
	return remove
}

// govern applies the limits to the agents, and serves the control commands and the display until stop is called. It
// replaces the command's context with one that also ends when the worker has finished.
func (f *workerFlags) govern(
	cmd *cobra.Command, state stateDir, agents *agentSet,
) (_ *limits.Governor, stop func(), _ error) {
	log := agents.template.Log
	workCtx, exit := context.WithCancel(cmd.Context())
	cmd.SetContext(workCtx)
	ctx, cancel := context.WithCancel(context.WithoutCancel(workCtx)) // The limits also apply while the worker drains.
	var running sync.WaitGroup
	stop = func() {
		exit()
		cancel()
		running.Wait()
	}
	g, err := limits.New(limits.Config{
		Source:   f.settingsSource(cmd),
		StateDir: state.path,
		Version:  cmdline.ReadBuildInfo().Version,
		Worker:   agents,
		Machine:  &limits.LocalMachine{Children: agents.sandboxes.PIDs},
		Exit:     exit,
		Log:      log,
	})
	if err != nil {
		stop()
		return nil, nil, cmdline.Usage(err)
	}
	running.Go(func() { g.Run(ctx) })
	running.Go(func() { f.guest.present(ctx, g, log) })
	if state.endpoint != nil && state.endpoint.Listens() {
		handler := f.controlHandler(workCtx, f.invocation(cmd), g, agents)
		running.Go(func() { state.endpoint.Serve(ctx, handler) })
	}
	return g, stop, nil
}

// present draws the display or logs summaries until ctx ends. It also handles Ctrl+Z, so that nothing is drawn between
// the key and the shell's prompt.
func (f *guestFlags) present(ctx context.Context, g *limits.Governor, log *slog.Logger) {
	stops := make(chan os.Signal, 1)
	notifyStop(stops)
	defer signal.Stop(stops)
	summaries := time.Tick(f.summary)
	var redraws <-chan time.Time
	if f.screen != nil {
		redraws = time.Tick(redrawInterval)
		defer f.screen.erase()
	}
	visible := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-redraws:
			visible = f.screen.show(g.Report().Lines(time.Now()))
		case <-summaries:
			if !visible {
				g.Report().Log(log)
			}
		case <-stops:
			g.SetStopped(true)
			if visible {
				f.screen.erase()
			}
			stopProcess()
			g.SetStopped(false)
		}
	}
}
