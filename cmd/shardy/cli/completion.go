package cli

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/admincmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/examplecmd"
)

// completionTimeout limits how long shell completion waits for the orchestrator.
const completionTimeout = 2 * time.Second

// addCompletions adds shell completion to c and its subcommands wherever the first argument names a
// known object, such as a job, whose IDs the orchestrator can list. Other arguments are files,
// which the shell completes itself.
func addCompletions(a *core.App, c *cobra.Command) {
	for _, sub := range c.Commands() {
		addCompletions(a, sub)
	}
	words := strings.Fields(c.Use)
	if len(words) < 2 || c.ValidArgsFunction != nil || !c.HasParent() {
		return
	}
	list := completionSource(a, c.Parent().Name(), strings.Trim(words[1], "[.]"))
	if list == nil {
		return
	}
	many := strings.HasSuffix(words[1], "...]")
	c.ValidArgsFunction = func(c *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 && !many {
			return nil, cobra.ShellCompDirectiveDefault
		}
		ctx, cancel := context.WithTimeout(c.Context(), completionTimeout)
		defer cancel()
		var matches []string
		for _, name := range list(ctx) {
			if strings.HasPrefix(name, strings.ToLower(prefix)) && !slices.Contains(args, name) {
				matches = append(matches, name)
			}
		}
		return matches, cobra.ShellCompDirectiveNoFileComp
	}
}

// completionSource returns a function that lists the candidates for an argument, given the name of
// the parent command and the argument's placeholder. It returns nil if there is no such list.
func completionSource(a *core.App, parent, argument string) func(context.Context) []string {
	switch parent + " " + argument {
	case "dlq JOB":
		return firstPageOfIDs(a, (*core.Client).DeadLetterIDs)
	case "job JOB", "assignment JOB", "audit JOB":
		return firstPageOfIDs(a, (*core.Client).JobIDs)
	case "pipeline PIPELINE":
		return firstPageOfIDs(a, (*core.Client).PipelineIDs)
	case "worker KEY", "worker WORKER":
		return firstPageOfIDs(a, (*core.Client).WorkerKeys)
	case "cluster NODE":
		return func(ctx context.Context) []string { return admincmd.NodeNames(ctx, a) }
	case "job MODULE":
		return firstPageOfIDs(a, (*core.Client).ModuleNames)
	case "example NAME":
		return func(context.Context) []string { return examplecmd.Names(a) }
	case "context NAME":
		return func(context.Context) []string {
			cfg, err := a.ReadConfig()
			if err != nil {
				return nil
			}
			return slices.Sorted(maps.Keys(cfg.Contexts))
		}
	}
	return nil
}

// firstPageOfIDs returns a function that fetches the first page of a list of IDs. Shell completion
// cannot display errors, so a failure yields no candidates.
func firstPageOfIDs(a *core.App, list func(*core.Client, context.Context) core.IDLister) func(context.Context) []string {
	return func(ctx context.Context) []string {
		api, err := a.Dial()
		if err != nil {
			return nil
		}
		ids, _, err := list(api, ctx)("")
		if err != nil {
			return nil
		}
		return ids
	}
}
