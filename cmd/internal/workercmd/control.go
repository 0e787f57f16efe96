package workercmd

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/agent/limits"
)

// controls are the commands for a running worker. Each is answered with a limits.Report.
var controls = map[string]struct {
	help   string
	apply  func(*limits.Governor)
	shared bool // it also applies to the other workers with the same settings file
}{
	"pause": {help: "Pause the worker on this machine", apply: (*limits.Governor).Pause, shared: true},
	"resume": {
		help: "Undo pause or finish for the worker on this machine", apply: (*limits.Governor).Resume, shared: true,
	},
	"finish": {help: "Let the worker on this machine complete its tasks and exit", apply: (*limits.Governor).Finish},
	"status": {help: "Show what the worker on this machine is doing", apply: func(*limits.Governor) {}},
}

// These requests are answered with an instance. The second is followed by the address of an operator of the command
// line.
const (
	describeRequest = "describe"
	leaveRequest    = "leave "
)

// An instance describes a running worker to the commands that change its operators.
type instance struct {
	Invocation
	Key     ed25519.PublicKey
	Given   []string // the operators of its command line that it has not left
	Named   []string // also those of its settings
	Secret  bool     // the first of Given has an invitation that is in no file
	Exiting bool
	Report  limits.Report
}

// controlHandler answers the requests to a worker that exits after ctx has ended.
func (f *workerFlags) controlHandler(
	ctx context.Context, own Invocation, g *limits.Governor, agents *agentSet,
) func(string) any {
	return func(request string) any {
		if c, ok := controls[request]; ok {
			c.apply(g)
			return g.Report()
		}
		if address, ok := strings.CutPrefix(request, leaveRequest); ok {
			f.operators.leave(address)
			_ = agents.refresh() // The sender sees whether the operator is gone, and the report has the reason.
		} else if request != describeRequest {
			return nil
		}
		report := g.Report()
		given := f.operators.remaining()
		return instance{
			Invocation: own,
			Key:        f.payment.own,
			Given:      operatorTexts(given),
			Secret:     len(given) > 0 && given[0].Invitation != "" && given[0].InvitationFile == "",
			Named:      operatorTexts(agents.group.Named()),
			Exiting:    ctx.Err() != nil || report.Finishing,
			Report:     report,
		}
	}
}

// askOthers repeats a command that the worker in stateDir has obeyed for the other workers with its settings file.
func askOthers(cmd *cobra.Command, stateDir, settingsFile string) error {
	first, err := describe(stateDir)
	if err != nil && !errors.Is(err, errOlderRelease) { // An older release does not report its working directory.
		return err
	}
	members, err := limits.RosterOf(resolve(first.Dir, settingsFile)).Members()
	for _, m := range members {
		if m.StateDir == stateDir || m.StateDir == "" && cmd.Name() == "resume" { // The latter was never paused.
			continue
		}
		cause := errors.New("it has no state directory; stop it, or start it with a --state-dir")
		if m.StateDir != "" {
			cause = limits.Ask(m.StateDir, cmd.Name(), new(limits.Report))
		}
		if cause != nil {
			err = errors.Join(err, fmt.Errorf("%s reached this worker, but not process %d, which has the same settings: %w",
				cmd.Name(), m.PID, cause))
			continue
		}
		cmd.PrintErrf("This also applies to the worker in %s, which has the same settings.\n", safetext.OneLine(m.StateDir))
	}
	return err
}

func controlCommand(name string) *cobra.Command {
	var keyFile, stateDir string
	var asJSON bool
	cmd := &cobra.Command{
		Use:     name,
		Short:   controls[name].help,
		Long:    controls[name].help + ".\nRun this as the worker's user, with its --key-file or --state-dir if it has one.",
		Example: "  shardy worker " + name,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var report limits.Report
			dir := resolve("", cmp.Or(stateDir, besideKey(keyFile, stateSuffix)))
			err := limits.Ask(dir, name, &report)
			if errors.Is(err, limits.ErrNotRunning) {
				err = fmt.Errorf("%w; if it has another --key-file or --state-dir, pass that flag", err)
			} else if err == nil && controls[name].shared {
				err = askOthers(cmd, dir, report.SettingsFile)
			}
			if err != nil {
				return &cmdline.ExitError{Code: cmdline.ExitUnavailable, Err: err}
			}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(report)
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), strings.Join(report.Lines(time.Now()), "\n"))
			return err
		},
	}
	cmd.Flags().StringVar(&keyFile, "key-file", cmdline.WorkerKeyFile(), "file with the worker's private key")
	cmd.Flags().StringVar(&stateDir, "state-dir", "", "the worker's state directory (default: next to the key file)")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}
