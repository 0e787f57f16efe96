package workercmd

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/gateway/agent/limits"
	"github.com/shardy-network/orchestrator/gateway/agent/operators"
)

// An Invocation is the command line of a worker that is running or installed.
type Invocation struct {
	Args []string // without the program
	Dir  string   // the working directory; empty for that of this process
}

var (
	pathFlags = []string{
		"key-file", "owner-key-file", "invitation-file", "settings-file", "state-dir", "cache-dir", "receipts-dir",
		"genesis", "mesh-genesis",
	}
	// joinFlags may differ between a worker and a command that adds an operator to it.
	joinFlags = []string{
		"server", "operator", "invitation-file", "key-file", "state-dir", "log-format", "log-level", "no-display",
		"summary-interval",
	}
)

// resolve makes a path absolute. It keeps the values that are no paths.
func resolve(dir, path string) string {
	if path == "" || path == "none" || filepath.IsAbs(path) {
		return path
	}
	path = filepath.Join(dir, path)
	absolute, _ := filepath.Abs(path) // It is empty if the working directory was deleted.
	return cmp.Or(absolute, path)
}

// arguments returns the flags that were set, apart from the omitted ones.
func arguments(flags *pflag.FlagSet, omit ...string) (args []string) {
	flags.Visit(func(flag *pflag.Flag) {
		if slices.Contains(omit, flag.Name) {
			return
		}
		values := []string{flag.Value.String()}
		if list, ok := flag.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			args = append(args, "--"+flag.Name+"="+value)
		}
	})
	return args
}

// invocation returns the command line of this process, without its secret and the flags that configure no worker.
func (f *workerFlags) invocation(cmd *cobra.Command) Invocation {
	omit := []string{"invitation", "key-file", "json", "help", "version"}
	cmd.InheritedFlags().VisitAll(func(flag *pflag.Flag) { omit = append(omit, flag.Name) })
	return Invocation{Args: append(arguments(cmd.Flags(), omit...), "--key-file="+f.keyFile), Dir: resolve("", ".")}
}

// A commandLine is a parsed Invocation, with absolute paths.
type commandLine struct {
	workerFlags
	cmd *cobra.Command
}

// parse reads no file, so that an operator can be left after its invitation was deleted.
func (in Invocation) parse() (_ *commandLine, err error) {
	c := &commandLine{cmd: new(cobra.Command)}
	c.register(c.cmd)
	cmdline.ReadNumbers(c.cmd)
	if err := c.cmd.ParseFlags(in.Args); err != nil {
		return nil, cmdline.FlagError(c.cmd, err)
	}
	flags := c.cmd.Flags()
	if flags.NArg() > 0 {
		return nil, cmdline.Usagef("unexpected argument %q: want only flags", flags.Arg(0))
	}
	for _, name := range pathFlags {
		value := flags.Lookup(name).Value
		_ = value.Set(resolve(in.Dir, value.String())) // Every string is valid.
	}
	c.operators.given, err = c.givenOperators(c.cmd, in.Dir)
	if err != nil {
		return nil, cmdline.Usage(err)
	}
	return c, nil
}

func operatorTexts(list []*operators.Operator) []string {
	texts := []string{}
	for _, o := range list {
		texts = append(texts, o.String())
	}
	return texts
}

// changesFor returns the settings that give the worker the flags of joining. It fails if one of these would have no
// effect.
func (c *commandLine) changesFor(joining *commandLine) (map[string]any, error) {
	changes := map[string]any{}
	settings := joining.guest.settings.Fields()
	var conflicts []string
	joining.cmd.Flags().Visit(func(flag *pflag.Flag) {
		own := c.cmd.Flags().Lookup(flag.Name)
		switch {
		case settings[flag.Name] != nil && !own.Changed:
			changes[flag.Name] = settings[flag.Name]
		case !slices.Contains(joinFlags, flag.Name) && own.Value.String() != flag.Value.String(), flag.Name == "gpu":
			conflicts = append(conflicts, "--"+flag.Name)
		}
	})
	if len(conflicts) > 0 {
		return nil, cmdline.Usagef("cannot add the operator, because the existing worker keeps its own %s; leave that "+
			"out, or change it there first (for a service: service install FLAGS, without an operator)", strings.Join(conflicts, ", "))
	}
	return changes, nil
}

// store adds operators to the settings file, and makes the other changes. An operator that is given by a single address
// keeps the entry that it has, with its key and its invitation. Those of own come first, unless they have an entry.
func (c *commandLine) store(source limits.Source, own, added []*operators.Operator, changes map[string]any) error {
	return source.Edit(func(s limits.Settings) (map[string]any, error) {
		stored, err := c.storedOperators(s)
		stored = append(without(own, stored...), stored...)
		for _, o := range added {
			i := slices.IndexFunc(stored, o.Same)
			if i < 0 {
				stored = append(stored, o)
			} else if o.String() != o.Servers[0] {
				stored[i] = o
			}
		}
		changes["operators"] = operatorTexts(stored)
		return changes, err
	})
}

// join adds the operators and the settings of another command line to the settings file. It also stores the
// worker's own operators, because a start without flags would otherwise serve only the new ones.
func (c *commandLine) join(joining *commandLine, own []*operators.Operator) error {
	if c.usesServer(c.cmd) && !c.cmd.Flags().Changed("server") { // With a list, chooseOperators refuses these flags.
		return cmdline.Usagef("the existing worker has an invitation or --gpu without --server; "+
			"start or install it with --server %s first", c.servers[0])
	}
	changes, err := c.changesFor(joining)
	if err != nil {
		return err
	}
	return c.store(c.settingsSource(c.cmd), own, without(joining.operators.given, c.operators.given...), changes)
}

// forget removes an operator from the settings file, and reports whether it was there.
func (c *commandLine) forget(address string) (found bool, err error) {
	source := c.settingsSource(c.cmd)
	err = source.Edit(func(s limits.Settings) (map[string]any, error) {
		stored, err := c.storedOperators(s)
		kept := without(stored, operatorAt(address))
		found = len(kept) < len(stored)
		if !found {
			return nil, err
		}
		return map[string]any{"operators": operatorTexts(kept)}, nil
	})
	return found, err
}
