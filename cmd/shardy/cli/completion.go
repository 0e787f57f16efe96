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

// completionTime bounds what the shell waits for when a key is pressed.
const completionTimeout = 2 * time.Second

// offerNames makes the shell complete the first argument of each command where it is the name of something that is known:
// the orchestrator is asked for ids. Other arguments are files, which the shell completes itself.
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

// namesFor returns what lists the things that an argument of a noun's commands names; nil: it names none.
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

// ids asks for the first page of a list. A shell that completes shows no errors: there is nothing to offer then.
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
