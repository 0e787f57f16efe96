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
const completionTime = 2 * time.Second

// offerNames makes the shell complete the first argument of each command where it is the name of something that is known:
// the orchestrator is asked for ids. Other arguments are files, which the shell completes itself.
func offerNames(a *core.App, c *cobra.Command) {
	for _, sub := range c.Commands() {
		offerNames(a, sub)
	}
	words := strings.Fields(c.Use)
	if len(words) < 2 || c.ValidArgsFunction != nil || !c.HasParent() {
		return
	}
	list := namesFor(a, c.Parent().Name(), strings.Trim(words[1], "[.]"))
	if list == nil {
		return
	}
	many := strings.HasSuffix(words[1], "...]")
	c.ValidArgsFunction = func(c *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 && !many {
			return nil, cobra.ShellCompDirectiveDefault
		}
		ctx, cancel := context.WithTimeout(c.Context(), completionTime)
		defer cancel()
		var fit []string
		for _, name := range list(ctx) {
			if strings.HasPrefix(name, strings.ToLower(begun)) && !slices.Contains(args, name) {
				fit = append(fit, name)
			}
		}
		return fit, cobra.ShellCompDirectiveNoFileComp
	}
}

// namesFor returns what lists the things that an argument of a noun's commands names; nil: it names none.
func namesFor(a *core.App, noun, argument string) func(context.Context) []string {
	switch noun + " " + argument {
	case "dlq JOB":
		return ids(a, (*core.Client).DeadLetterIDs)
	case "job JOB", "assignment JOB", "audit JOB":
		return ids(a, (*core.Client).JobIDs)
	case "pipeline PIPELINE":
		return ids(a, (*core.Client).PipelineIDs)
	case "worker KEY", "worker WORKER":
		return ids(a, (*core.Client).WorkerKeys)
	case "cluster NODE":
		return func(ctx context.Context) []string { return admincmd.NodeNames(ctx, a) }
	case "job MODULE":
		return ids(a, (*core.Client).ModuleNames)
	case "example NAME":
		return func(context.Context) []string { return examplecmd.Names(a) }
	case "context NAME":
		return func(context.Context) []string {
			b, err := a.ReadConfig()
			if err != nil {
				return nil
			}
			return slices.Sorted(maps.Keys(b.Contexts))
		}
	}
	return nil
}

// ids asks for the first page of a list. A shell that completes shows no errors: there is nothing to offer then.
func ids(a *core.App, list func(*core.Client, context.Context) core.IDLister) func(context.Context) []string {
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
