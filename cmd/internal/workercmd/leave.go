package workercmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/gateway/agent/limits"
)

func leaveCommand(leaveService func(*cobra.Command, string) (bool, error)) *cobra.Command {
	var f workerFlags
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "leave URL",
		Short: "Stop working for an operator on this machine",
		Long: "Remove an operator from the running worker and from its settings file. The work for the others continues.\n" +
			"shardy-worker also removes it from the installed service.",
		Example: "  shardy worker leave https://orchestrator.example",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			addresses, err := cleanServers("URL", args)
			if err != nil {
				return err
			}
			if len(addresses) > 1 {
				return cmdline.Usagef("want one address, got %d", len(addresses))
			}
			if !strings.Contains(args[0], "://") {
				addresses = append(addresses, strings.Replace(addresses[0], "http://", "https://", 1))
			}
			address, err := f.leaveFirst(cmd, addresses, leaveService)
			if err != nil {
				return err
			}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]string{"left": address})
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "Left %s.\n", address)
			return err
		},
	}
	cmd.Flags().StringVar(&f.keyFile, "key-file", cmdline.WorkerKeyFile(), "file with the worker's private key")
	cmd.Flags().StringVar(&f.guest.stateDir, "state-dir", "",
		"the worker's state directory (default: next to the key file)")
	cmd.Flags().StringVar(&f.guest.file, "settings-file", "",
		"settings file of a worker that is not running (default: next to the key file)")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// leaveFirst removes the first of the addresses that the service, the worker or its settings name, and returns it.
func (f *workerFlags) leaveFirst(
	cmd *cobra.Command, addresses []string, leaveService func(*cobra.Command, string) (bool, error),
) (_ string, err error) {
	for _, address := range addresses {
		inService := false
		if leaveService != nil {
			inService, err = leaveService(cmd, address)
			if err != nil {
				return "", err
			}
		}
		found, err := f.leave(cmd, address)
		if err != nil {
			return "", err
		}
		if found || inService {
			return address, f.knownKeys().Forget(address)
		}
	}
	err = fmt.Errorf("the worker's flags and settings do not name %s; status shows the addresses",
		strings.Join(addresses, " or "))
	return "", &cmdline.ExitError{Code: cmdline.ExitNotFound, Err: err}
}

// leave removes an operator from the settings file and from the worker, if that runs. It reports whether either had it.
func (f *workerFlags) leave(cmd *cobra.Command, address string) (found bool, err error) {
	running, err := describe(f.statePath())
	if errors.Is(err, limits.ErrNotRunning) || errors.Is(err, limits.ErrNoSockets) {
		c, err := f.invocation(cmd).parse()
		if err != nil {
			return false, err
		}
		return c.forget(address)
	} else if err != nil {
		return false, err
	}
	c, err := running.commandLine()
	if err != nil {
		return false, err
	}
	o := operatorAt(address)
	given := slices.IndexFunc(c.operators.given, o.Same)
	if given == 0 && c.gpu == cmdline.Browser {
		return false, errors.New("the worker's --gpu browser serves this operator; start the worker again without both")
	}
	found, err = c.forget(address)
	if err != nil || !running.has(o) {
		return found, err
	}
	if given >= 0 {
		if err := limits.Ask(f.statePath(), leaveRequest+address, &running); err != nil {
			return false, err
		}
		cmd.PrintErrln("The worker's command line names this operator. Leave it out at the next start.")
	}
	_, err = await(cmd.Context(), f.statePath(), func(w instance) bool { return !w.has(o) })
	if errors.Is(err, limits.ErrNotRunning) { // The remaining operators had all refused the worker.
		return true, nil
	}
	return true, err
}
