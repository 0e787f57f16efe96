package admincmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// AssignmentCommand returns "shardy assignment".
func AssignmentCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{Use: "assignment", Short: "Inspect a job's slots (one per replica) and their attempts on workers"}
	c.AddCommand(assignmentList(a), assignmentDescribe(a), assignmentWatch(a))
	return c
}

func assignmentList(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "list JOB", Short: "List the slots of a job", Args: cobra.ExactArgs(1), Example: "  shardy assignment list 01k9x2",
		RunE: core.RunWithID(a, (*core.Client).ResolveJob, func(ctx context.Context, api *core.Client, id string) error {
			res, err := api.GetJob(ctx, &operatorv1.GetJobRequest{Id: id})
			if err != nil {
				return err
			}
			return core.PrintList(a, "slots", res.Job.Slots, "", "ASSIGNMENT STATE ATTEMPT WORKER DETAIL", func(s *operatorv1.Slot) []any {
				return []any{actors.SlotID(id, s.Slot), s.State, s.Attempt, core.Hex(s.Worker), s.Detail}
			})
		}),
	}
}

func assignmentEvents(a *core.App, use, short, example string, follow bool) *cobra.Command {
	return &cobra.Command{
		Use: use + " JOB-SLOT", Short: short, Args: cobra.ExactArgs(1), Example: example,
		RunE: core.RunWithID(a, (*core.Client).ResolveSlot, func(ctx context.Context, api *core.Client, id string) error {
			return printEvents(ctx, a, api, &operatorv1.ReadEventsRequest{
				Stream: fmt.Sprintf("%s-%s", actors.AssignmentType, id), Follow: follow,
			})
		}),
	}
}

func assignmentDescribe(a *core.App) *cobra.Command {
	return assignmentEvents(a, "describe", "Show the events of a slot", "  shardy assignment describe 01k9x2-0", false)
}

func assignmentWatch(a *core.App) *cobra.Command {
	return assignmentEvents(a, "watch", "Follow the events of a slot", "  shardy assignment watch 01k9x2-0", true)
}
