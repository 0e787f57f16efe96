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
	"github.com/shardy-network/orchestrator/cmd/internal/guest"
	"github.com/shardy-network/orchestrator/cmd/internal/guest/control"
)

// controls are the commands for a running worker. Each is answered with a guest.Report.
var controls = map[string]struct {
	help  string
	apply func(*guest.Governor)
}{
	"pause":  {help: "Pause the worker on this machine", apply: (*guest.Governor).Pause},
	"resume": {help: "Undo pause or finish for the worker on this machine", apply: (*guest.Governor).Resume},
	"finish": {help: "Let the worker on this machine complete its tasks and exit", apply: (*guest.Governor).Finish},
	"status": {help: "Show what the worker on this machine is doing", apply: func(*guest.Governor) {}},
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
	Exiting bool
	Report  guest.Report
}

// controlHandler answers the requests to a worker that exits after ctx has ended.
func (f *workerFlags) controlHandler(
	ctx context.Context, own Invocation, g *guest.Governor, agents *agentSet,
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
		return instance{
			Invocation: own,
			Key:        f.payment.own,
			Given:      operatorTexts(f.operators.remaining()),
			Named:      operatorTexts(agents.group.Named()),
			Exiting:    ctx.Err() != nil || report.Finishing,
			Report:     report,
		}
	}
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
			var report guest.Report
			err := control.Ask(cmp.Or(stateDir, besideKey(keyFile, stateSuffix)), name, &report)
			if errors.Is(err, control.ErrNotRunning) {
				err = fmt.Errorf("%w; if it has another --key-file or --state-dir, pass that flag", err)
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
