package workercmd

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/gateway/agent/operators"
)

// MergeService prepares the settings file for "service install" with args while a service exists. If args name only
// operators that are not among the service's flags, it adds them and reports that the service must keep its flags.
// Otherwise args replace the flags, and the file takes over the operators that they lack.
func MergeService(installed Invocation, args []string) (keepFlags bool, err error) {
	old, err := installed.parse()
	if err != nil {
		return false, fmt.Errorf("the installed service has invalid flags; run service uninstall first: %w", err)
	}
	next, err := Invocation{Args: args}.parse()
	if err != nil {
		return false, err
	}
	if next.cmd.Flags().Changed("key-file") && next.keyFile != old.keyFile {
		return false, nil // This is another worker, with its own settings.
	}
	dropped := without(old.operators.given, next.operators.given...)
	if len(next.operators.given) > 0 && len(dropped) == len(old.operators.given) {
		if next.usesServer(next.cmd) && !next.cmd.Flags().Changed("server") {
			return false, cmdline.Usage(errImpliedServer)
		}
		return true, old.join(next, old.operators.given)
	}
	moved, err := old.operatorsLostTo(next)
	if err != nil {
		return false, err
	}
	if len(dropped)+len(moved) == 0 {
		return false, nil
	}
	source := next.settingsSource(next.cmd)
	source.Flags.Operators = nil // The service did not use the default.
	return false, next.store(source, moved, dropped, map[string]any{})
}

// operatorsLostTo returns the operators of the settings file if next uses another file.
func (c *commandLine) operatorsLostTo(next *commandLine) ([]*operators.Operator, error) {
	if c.settingsFile() == next.settingsFile() {
		return nil, nil
	}
	source := c.settingsSource(c.cmd)
	source.Flags.Operators = nil
	source.Required = false // The owner may have moved it.
	settings, _, err := source.Load()
	if err != nil {
		return nil, fmt.Errorf("the installed service has invalid settings; run service uninstall first: %w", err)
	}
	return c.storedOperators(settings)
}

// LeaveService removes an operator from a service's settings file. If the operator is among its flags, it returns the
// arguments with which the service must be installed again. It does nothing if the flags of the leave command choose
// another worker.
func LeaveService(leave *cobra.Command, installed Invocation, address string) (args []string, found bool, err error) {
	c, err := installed.parse()
	if err != nil {
		return nil, false, fmt.Errorf("the installed service has invalid flags: %w", err)
	}
	own := map[string]string{"key-file": c.keyFile, "state-dir": c.statePath(), "settings-file": c.settingsFile()}
	for name, path := range own {
		if flag := leave.Flag(name); flag.Changed && resolve("", flag.Value.String()) != path {
			return nil, false, nil
		}
	}
	found, err = c.forget(address)
	i := slices.IndexFunc(c.operators.given, operatorAt(address).Same)
	if err != nil || i < 0 {
		return nil, found, err
	}
	omit := []string{"operator"}
	others := c.operators.given
	if c.usesServer(c.cmd) {
		others = others[1:]
		if i == 0 {
			omit = append(omit, "server", "invitation-file", "gpu")
		}
	}
	args = append([]string{}, arguments(c.cmd.Flags(), omit...)...)
	// The file gets a list even if that is empty, because the worker would otherwise use the default of --server.
	return args, true, c.store(c.settingsSource(c.cmd), nil, without(others, operatorAt(address)), map[string]any{})
}

// Servers returns the addresses of the operators that a worker's flags and settings name.
func (in Invocation) Servers() (string, error) {
	c, err := in.parse()
	if err != nil {
		return "", err
	}
	settings, _, err := c.settingsSource(c.cmd).Load()
	if err != nil {
		return "", err
	}
	named, err := c.namedOperators(settings)
	return namedServers(named), err
}

// CacheDir returns the directory of a worker's cache, or "" if it has none or its flags are invalid.
func (in Invocation) CacheDir() string {
	c, err := in.parse()
	if err != nil {
		return ""
	}
	return cmdline.CacheDir(c.cacheDir, cacheName)
}
