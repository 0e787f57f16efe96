package workcmd

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/internal/quoting"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
)

// notForDirectories lists the flags that the command for a directory does not repeat. They do not
// apply to it, are added separately, or are secret.
var notForDirectories = []string{
	"split", "chunk-size", "header-line", "delimiter", "no-quotes", "header-once", "output", "reduce", "address", "context", "token",
}

// typedArguments returns the arguments that repeat the flags which were set on c, except for notForDirectories.
func typedArguments(c *cobra.Command) (args []string) {
	c.Flags().Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, v := range values {
			switch {
			case slices.Contains(notForDirectories, f.Name):
			case f.NoOptDefVal == "":
				args = append(args, "--"+f.Name, v)
			case v == f.NoOptDefVal:
				args = append(args, "--"+f.Name)
			default:
				args = append(args, "--"+f.Name+"="+v)
			}
		}
	})
	return args
}

// checkInputIsFile refuses a directory as the input unless it is split into files, and gives the
// command that does so. typed is the result of typedArguments.
func (f *RunFlags) checkInputIsFile(a *core.App, file string, typed []string) error {
	if info, err := os.Stat(f.Input); f.split == "files" || f.Input == "-" || err != nil || !info.IsDir() {
		return nil
	}
	args := append([]string{file}, typed...)
	for _, module := range f.stages.reduce {
		args = append(args, "--reduce", module)
	}
	args = append(args, "--split", "files")
	output := f.Output
	info, err := os.Stat(output)
	unusable := output == "-" || output == "" || err == nil && !info.IsDir() || a.DeclareOutputFiles(output, nil, f.Input) != nil
	if unusable && !f.joinsOutputs() && !f.detach {
		dir := filepath.Clean(f.Input)
		if abs, err := filepath.Abs(dir); err == nil && strings.Trim(filepath.Base(dir), ".") == "" {
			dir = abs // The output must not lie inside the input.
		}
		output = dir + "-out"
	}
	if output != "-" && output != "" {
		args = append(args, "--output", output)
	}
	for i, arg := range args {
		args[i] = quoting.Shell(arg)
	}
	return core.Usagef("%s is a directory; to process each of its files: %s", f.Input,
		CommandLine(a, "run %s", shellText(strings.Join(args, " "))))
}
