package workercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/agent/limits"
	"github.com/shardy-network/orchestrator/gateway/agent/operators"
)

const (
	askInterval = 100 * time.Millisecond
	// askTimeout is the time that a running worker has to start, to exit, or to apply its settings.
	askTimeout = 15 * time.Second
)

// errJoined means that this process has nothing to do, because a running worker has taken its operators.
var errJoined = errors.New("joined a running worker")

// openStateOrJoin locks the state directory. If another worker has it, it adds the operators to that one and returns
// errJoined, because the control commands would not reach a second worker. It waits for a worker that is exiting.
func (f *workerFlags) openStateOrJoin(cmd *cobra.Command, log *slog.Logger) (stateDir, error) {
	announce := sync.OnceFunc(func() { log.Info("waiting for another worker with this key to answer or exit") })
	deadline := time.Now().Add(askTimeout)
	for {
		state, inUse := f.openState(log)
		if !errors.Is(inUse, limits.ErrInUse) {
			return state, inUse
		}
		running, err := describe(f.statePath())
		switch {
		case err == nil && !running.Key.Equal(f.payment.own):
			return state, fmt.Errorf("%w; give this one its own --state-dir", inUse)
		case err == nil && !running.Exiting:
			return state, cmp.Or(f.joinRunning(cmd, running), errJoined)
		case err == nil:
			deadline = time.Now().Add(askTimeout)
		case errors.Is(err, limits.ErrNoSockets) || time.Now().After(deadline):
			return state, fmt.Errorf("%w; stop it, or give this one its own --key-file: %w", inUse, err)
		}
		announce()
		if ctxtime.Sleep(cmd.Context(), askInterval) != nil {
			return state, context.Canceled
		}
	}
}

var errOlderRelease = errors.New("the running worker is of an older release, and cannot change its operators; " +
	"start it with this program, or use service install")

func describe(stateDir string) (running instance, err error) {
	err = limits.Ask(stateDir, describeRequest, &running)
	if errors.Is(err, io.EOF) {
		err = errOlderRelease
	}
	return running, err
}

// commandLine returns the worker's flags, without the operators that it has left.
func (w instance) commandLine() (*commandLine, error) {
	c, err := w.parse()
	if err != nil {
		return nil, fmt.Errorf("the running worker is of a newer release; use its program: %w", err)
	}
	c.payment.own = w.Key
	c.operators.given, err = appendOperators(nil, "operator", w.Given, "")
	return c, err
}

// has reports whether the worker's flags or settings name the operator.
func (w instance) has(o *operators.Operator) bool {
	return slices.ContainsFunc(w.Named, func(text string) bool {
		parts := strings.Split(text, ",")
		return o.Same(&operators.Operator{Servers: parts}) || slices.Contains(parts, fmt.Sprintf("key=%x", []byte(o.Key)))
	})
}

// await returns a running worker's description as soon as that shows a change.
func await(ctx context.Context, stateDir string, applied func(instance) bool) (instance, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for {
		running, err := describe(stateDir)
		if err != nil || applied(running) {
			return running, err
		}
		if ctxtime.Sleep(ctx, askInterval) != nil {
			return running, fmt.Errorf("the running worker has not applied %s; see its status", running.Report.SettingsFile)
		}
	}
}

func (f *workerFlags) joinRunning(cmd *cobra.Command, running instance) error {
	missing := func(w instance) []*operators.Operator {
		return slices.DeleteFunc(slices.Clone(f.operators.given), w.has)
	}
	added := missing(running)
	if len(added) == 0 { // This is a failure, so that a service manager tries again and takes over later.
		return fmt.Errorf("a worker with this key is already running, and this command adds no operator to it; "+
			"change its settings in %s, end it with finish, or give this one its own --key-file",
			running.Report.SettingsFile)
	}
	if f.invitation != "" && f.invitationFile == "" {
		return cmdline.Usagef("the running worker needs the invitation in a file: use --invitation-file")
	}
	existing, err := running.commandLine()
	if err != nil {
		return err
	}
	joining, err := f.invocation(cmd).parse()
	if err != nil {
		return err
	}
	own := existing.operators.given
	if running.Secret { // Stored without its invitation, the operator would give the worker tasks from outside the pool.
		own = own[1:]
	}
	if err := existing.join(joining, own); err != nil {
		return err
	}
	if running.Secret {
		cmd.PrintErrf("%s is not stored, because its invitation is in no file. Name both again at the next start.\n",
			running.Given[0])
	}
	running, err = await(cmd.Context(), f.statePath(), func(w instance) bool { return len(missing(w)) == 0 })
	if err != nil {
		return err
	}
	return f.reportJoined(cmd, running, added)
}

// firstAttempts returns the errors of the operators to which the worker could not connect. It reports whether the
// worker has tried all of those that it is going to try.
func (w instance) firstAttempts(list []*operators.Operator) (failures []string, done bool) {
	untried := list
	for server := range w.Report.Unserved {
		untried = without(untried, operatorAt(server))
	}
	for _, status := range w.Report.Operators {
		o := operatorAt(status.Server)
		if !slices.ContainsFunc(list, o.Same) || !status.Connected && status.LastError == "" {
			continue
		}
		untried = without(untried, o)
		if !status.Connected {
			failures = append(failures, status.Server+": "+status.LastError)
		}
	}
	return failures, len(untried) == 0 || len(w.Report.Paused) > 0
}

// reportJoined waits for the first connection to each added operator, because the owner does not see the running
// worker's log. A failed connection does not undo the change, since the operator may only be restarting.
func (f *workerFlags) reportJoined(cmd *cobra.Command, running instance, added []*operators.Operator) error {
	out := cmd.OutOrStdout()
	fmt.Fprintf(out, "Added %s to the running worker and to %s.\n", namedServers(added), running.Report.SettingsFile)
	running, err := await(cmd.Context(), f.statePath(), func(w instance) bool {
		_, done := w.firstAttempts(added)
		return done
	})
	if err != nil {
		cmd.PrintErrln("Warning: the worker has not reported a connection yet.")
	}
	failures, _ := running.firstAttempts(added)
	for _, failure := range failures {
		cmd.PrintErrln("Warning: the worker cannot connect to", safetext.OneLine(failure))
	}
	for _, reason := range running.Report.Paused {
		fmt.Fprintf(out, "The worker is paused: %s.\n", safetext.OneLine(reason))
	}
	for server, reason := range running.Report.Unserved {
		fmt.Fprintf(out, "It does not serve %s: %s.\n", server, safetext.OneLine(reason))
	}
	_, err = fmt.Fprintf(out, "To check the connection: %[1]s status\nTo undo this: %[1]s leave %[2]s\n",
		cmd.CommandPath(), added[0].Servers[0])
	return err
}
