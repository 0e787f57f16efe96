package workcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const deleteHelp = "Inputs, outputs and modules are erased from the store and the log, unless other work uses them. Events and\n" +
	"hashes remain. The command waits for the end of the deletion, which continues if the command is interrupted."

// A deleteTarget describes what a delete command names.
type deleteTarget struct {
	noun, use, short, example string
	resolve                   func(*core.Client, context.Context, string) (string, error)
	set                       func(req *operatorv1.DeleteContentRequest, id string)
}

func jobDelete(a *core.App) *cobra.Command {
	return deleteCommand(a, deleteTarget{
		noun: "job", use: "delete JOB", short: "Delete the content of a job",
		example: "  shardy job delete 01k9x2 --reason 'personal data' --yes", resolve: (*core.Client).ResolveJob,
		set: func(req *operatorv1.DeleteContentRequest, id string) {
			req.Target = &operatorv1.DeleteContentRequest_Job{Job: id}
		},
	})
}

func pipelineDelete(a *core.App) *cobra.Command {
	return deleteCommand(a, deleteTarget{
		noun: "pipeline", use: "delete PIPELINE", short: "Delete the content of a pipeline and its jobs",
		example: "  shardy pipeline delete 01k9x2 --dry-run\n  shardy pipeline delete 01k9x2 --cancel --yes", resolve: (*core.Client).ResolvePipeline,
		set: func(req *operatorv1.DeleteContentRequest, id string) {
			req.Target = &operatorv1.DeleteContentRequest_Pipeline{Pipeline: id}
		},
	})
}

// TenantDeleteCommand returns "shardy tenant delete".
func TenantDeleteCommand(a *core.App) *cobra.Command {
	return deleteCommand(a, deleteTarget{
		noun: "tenant", use: "delete TENANT", short: "Delete the content of all of a tenant's work and uploads",
		example: "  shardy tenant delete acme --cancel --reason 'contract ended' --yes",
		resolve: func(_ *core.Client, _ context.Context, name string) (string, error) { return name, nil },
		set: func(req *operatorv1.DeleteContentRequest, name string) {
			req.Target = &operatorv1.DeleteContentRequest_Tenant{Tenant: name}
		},
	})
}

func deleteCommand(a *core.App, t deleteTarget) *cobra.Command {
	req := new(operatorv1.DeleteContentRequest)
	var noWait bool
	c := &cobra.Command{
		Use: t.use, Short: t.short, Long: t.short + ".\n\n" + deleteHelp, Args: cobra.ExactArgs(1), Example: t.example,
		RunE: core.RunWithID(a, t.resolve, func(ctx context.Context, api *core.Client, id string) error {
			if t.set(req, id); !req.DryRun {
				if err := a.Confirm("permanently delete the content of %s %s", t.noun, id); err != nil {
					return err
				}
			}
			res, err := api.DeleteContent(ctx, req)
			if err != nil {
				return err
			}
			if req.DryRun || noWait {
				return printDeletion(a, res.Deletion)
			}
			return awaitDeletion(ctx, a, api, res.Deletion)
		}),
	}
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the event log")
	c.Flags().BoolVar(&req.Cancel, "cancel", false, "cancel open work instead of refusing to delete it")
	c.Flags().BoolVar(&req.DryRun, "dry-run", false, "show what would be deleted, and change nothing")
	c.Flags().BoolVar(&noWait, "no-wait", false, "return as soon as the deletion is recorded")
	return c
}

// awaitDeletion prints a deletion when it has finished. It waits through an outage, as the deletion does.
func awaitDeletion(ctx context.Context, a *core.App, api *core.Client, d *operatorv1.Deletion) error {
	defer a.Waiting("deletion " + d.Id + " to finish")()
	for pause := 20 * time.Millisecond; d.State != operatorv1.DeletionState_DELETION_STATE_FINISHED; pause = min(2*pause, time.Second) {
		res, err := api.GetDeletion(ctx, &operatorv1.GetDeletionRequest{Id: d.Id})
		switch {
		case err == nil:
			d = res.Deletion
		case errors.Is(err, client.ErrUnavailable):
			err = nil
		}
		if d.Postponed {
			return core.Exitf(core.ExitFailed, "deletion %s is postponed, and some content remains. The orchestrator has "+
				"logged the cause, and retries by itself; `shardy deletion list` shows when it has finished", d.Id)
		}
		if err == nil && d.State != operatorv1.DeletionState_DELETION_STATE_FINISHED {
			err = ctxtime.Sleep(ctx, pause)
		}
		if err != nil {
			return fmt.Errorf("deletion %s continues (see `shardy deletion list`): %w", d.Id, err)
		}
	}
	if err := printDeletion(a, d); err != nil || d.Totals.GetOpen() == 0 {
		return err
	}
	return core.Exitf(core.ExitRefused, "some work was opened again and has kept its content: repeat the command with --cancel")
}

func printDeletion(a *core.App, d *operatorv1.Deletion) error {
	if a.JSON {
		return a.PrintMessage(d)
	}
	state := deletionState(d)
	if d.Id == "" {
		state = "dry run: nothing was changed"
	}
	fields := []any{"deletion", d.Id, "state", state, "content", deletionTarget(d.Request)}
	if t := d.Totals; t != nil {
		fields = append(fields, "work", phrase.Count(int(t.Pipelines), "pipeline")+", "+phrase.Count(int(t.Jobs), "job"),
			"released", blobsText(t.ReleasedBlobs, t.ReleasedBytes))
		if !d.Withheld {
			fields = append(fields, "erased", erasedText(t), "kept", blobsText(t.KeptBlobs, t.KeptBytes)+" that others use")
		}
	}
	return a.PrintFields(fields...)
}

func deletionState(d *operatorv1.Deletion) string {
	if d.Postponed {
		return "postponed"
	}
	return core.EnumName(d.State)
}

// erasedText explains a total above the released one, which covers only the content that counted for the tenant.
func erasedText(t *eventv1.DeletionTotals) string {
	text := blobsText(t.ErasedBlobs, t.ErasedBytes)
	if t.ErasedBlobs > t.ReleasedBlobs || t.ErasedBytes > t.ReleasedBytes {
		text += ", including content outside the tenant's quota, such as the states of segments"
	}
	return text
}

func blobsText(blobs, bytes uint64) string {
	return fmt.Sprintf("%s (%s)", phrase.Count(int(blobs), "blob"), core.FormatBytes(bytes))
}

func deletionTarget(r *eventv1.DeletionRequested) string {
	switch r.GetScope() {
	case eventv1.DeletionScope_DELETION_SCOPE_TENANT:
		return "tenant " + r.Tenant
	case eventv1.DeletionScope_DELETION_SCOPE_STATES:
		return "unneeded states"
	case eventv1.DeletionScope_DELETION_SCOPE_RETENTION:
		return "before " + core.FormatTime(r.BeforeUs)
	}
	return core.EnumName(r.GetScope()) + " " + r.GetWork()
}

// deletedText describes the deletion of a job or a pipeline, or returns "" if there was none.
func deletedText(d *eventv1.ContentDeleted) string {
	if d == nil {
		return ""
	}
	return actors.Deleted(d).Error()
}

// DeletionCommand returns "shardy deletion".
func DeletionCommand(a *core.App) *cobra.Command {
	var p core.Paging
	var tenant string
	list := &cobra.Command{
		Use: "list", Short: "List deletions, newest first", Args: cobra.NoArgs, Example: "  shardy deletion list --tenant acme",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			rows, next, err := core.FetchPages(ctx, p, func(ctx context.Context, size uint32, token string) ([]*operatorv1.Deletion, string, error) {
				res, err := api.ListDeletions(ctx, &operatorv1.ListDeletionsRequest{Tenant: tenant, PageSize: size, PageToken: token})
				return res.GetDeletions(), res.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			return core.PrintList(a, "deletions", rows, next, "ID STATE TENANT CONTENT BY RELEASED ERASED REQUESTED", deletionCells)
		}),
	}
	p.AddFlags(list)
	list.Flags().StringVar(&tenant, "tenant", "", "filter by tenant")
	c := &cobra.Command{
		Use: "deletion", Short: "Inspect deletions of content",
		Long: "The commands job delete, pipeline delete and tenant delete request deletions, and so does a retention period.",
	}
	c.AddCommand(list)
	return c
}

func deletionCells(d *operatorv1.Deletion) []any {
	released, erased := "", ""
	if t := d.Totals; t != nil {
		if released = core.FormatBytes(t.ReleasedBytes); !d.Withheld {
			erased = core.FormatBytes(t.ErasedBytes)
		}
	}
	r := d.Request
	return []any{d.Id, deletionState(d), r.GetTenant(), deletionTarget(r), r.GetBy(), released, erased, core.FormatTime(r.GetAtUs())}
}
