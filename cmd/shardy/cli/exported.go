package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/internal/daemon"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// Browser is the value of --gpu that selects an installed Chromium. Any other value names a WebGPU library.
	Browser = cmdline.Browser
	// DefaultAddress is the default address of an orchestrator's API.
	DefaultAddress = core.DefaultAddress
	// MaxPolicyFile is the maximum size of a policy file, in bytes.
	MaxPolicyFile = core.MaxPolicyFile
)

// RefuseOnWindows returns a usage error on Windows, for a feature that needs a data directory.
func RefuseOnWindows(feature, remedy string) error { return core.RefuseOnWindows(feature, remedy) }

// CheckFile returns an error if [WriteFile] could not write the named file. It accepts an empty name.
func CheckFile(name string) error { return submit.CheckOutput(name) }

// WriteFile writes a file as the --output flags do. It replaces a regular file atomically and writes directly to other
// files, such as pipes.
func WriteFile(ctx context.Context, name string, data []byte) error {
	return submit.WriteFile(ctx, name, data)
}

// CleanAddress validates an API address, given as a URL or as host:port, and returns it as a URL.
func CleanAddress(s string) (string, error) { return cmdline.CleanAddress(s) }

// CleanAddresses applies [CleanAddress] to each address in a comma-separated list.
func CleanAddresses(text string) ([]string, error) { return cmdline.CleanAddresses(text) }

// EngineFlag adds to c the flag that selects the WebAssembly engine.
func EngineFlag(c *cobra.Command, engine *string) { daemon.EngineFlag(c, engine) }

// OneLine makes untrusted text safe to print as one line of a terminal. It replaces control characters, invisible
// characters and bidirectional overrides with JSON escapes, so JSON text keeps its meaning.
func OneLine(s string) string { return core.OneLine(s) }

// ParsePolicy parses a policy in the JSON form that "shardy policy show --json" prints.
func ParsePolicy(data []byte) (*eventv1.Policy, error) { return core.ParsePolicy(data) }

// ReadNumbers makes the numeric flags of c and of its subcommands parse numbers as the client
// commands do: leading zeros do not mean octal, and ambiguous separators are rejected.
func ReadNumbers(c *cobra.Command) { cmdline.ReadNumbers(c) }

// Usage marks err as a usage error, which makes the command exit with code 2.
func Usage(err error) error { return core.Usage(err) }

// WorkerKeyFile returns the default path of a worker's key file.
func WorkerKeyFile() string { return cmdline.WorkerKeyFile() }
