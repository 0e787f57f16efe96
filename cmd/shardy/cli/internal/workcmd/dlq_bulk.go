package workcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/genproto/googleapis/rpc/errdetails"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// bulkRequest holds the parameters of one call that requeues or discards dead letters.
type bulkRequest struct {
	ids    []string
	filter *operatorv1.DeadLetterFilter // used if ids is nil
	reason string
	dryRun bool
	limit  uint32
	token  string
}

// bulkResponse is the common interface of the requeue and discard responses.
type bulkResponse interface {
	GetOutcomes() []*operatorv1.DeadLetterOutcome
	GetNextPageToken() string
}

// A bulkAction describes an operation on dead letters: requeue or discard.
type bulkAction struct {
	verb, doneText, dryRunText string
	alwaysConfirm              bool // ask for confirmation even if the dead letters are named explicitly
	call                       func(ctx context.Context, api *core.Client, x bulkRequest) (bulkResponse, error)
}

func dlqRequeue(a *core.App) *cobra.Command {
	return bulkCommand(a, "Retry dead-lettered jobs in a new round", bulkAction{
		verb: "requeue", doneText: "requeued", dryRunText: "would be requeued",
		call: func(ctx context.Context, api *core.Client, r bulkRequest) (bulkResponse, error) {
			req := &operatorv1.RequeueDeadLettersRequest{Reason: r.reason, DryRun: r.dryRun, Limit: r.limit, PageToken: r.token}
			req.Which = &operatorv1.RequeueDeadLettersRequest_Filter{Filter: r.filter}
			if r.ids != nil {
				req.Which = &operatorv1.RequeueDeadLettersRequest_Ids{Ids: &operatorv1.DeadLetterIds{Ids: r.ids}}
			}
			return api.RequeueDeadLetters(ctx, req)
		},
	})
}

func dlqDiscard(a *core.App) *cobra.Command {
	return bulkCommand(a, "Discard dead letters permanently", bulkAction{
		verb: "discard", doneText: "discarded", dryRunText: "would be discarded", alwaysConfirm: true,
		call: func(ctx context.Context, api *core.Client, r bulkRequest) (bulkResponse, error) {
			req := &operatorv1.DiscardDeadLettersRequest{Reason: r.reason, DryRun: r.dryRun, Limit: r.limit, PageToken: r.token}
			req.Which = &operatorv1.DiscardDeadLettersRequest_Filter{Filter: r.filter}
			if r.ids != nil {
				req.Which = &operatorv1.DiscardDeadLettersRequest_Ids{Ids: &operatorv1.DeadLetterIds{Ids: r.ids}}
			}
			return api.DiscardDeadLetters(ctx, req)
		},
	})
}

// maxBulk is the maximum number of dead letters that the orchestrator processes in one call.
const maxBulk = 10_000

func bulkCommand(a *core.App, short string, action bulkAction) *cobra.Command {
	var filters deadLetterFlags
	var req bulkRequest
	var all bool
	c := &cobra.Command{
		Use: action.verb + " [JOB...]", Short: short,
		Example: "  shardy dlq " + action.verb + " 01k9x2 --reason 'workers were too few'\n" +
			"  shardy dlq " + action.verb + " --all --reason-code delivery_exhausted --since 1h --dry-run",
	}
	c.RunE = a.RunE(func(ctx context.Context, args []string) error {
		filtered := slices.ContainsFunc(deadLetterFlagNames, c.Flags().Changed)
		switch {
		case req.reason == "" && !req.dryRun:
			return core.Usagef("--reason is required")
		case all == (len(args) > 0):
			return core.Usagef("specify either job IDs or --all")
		case len(args) > 0 && (filtered || c.Flags().Changed("limit")):
			return core.Usagef("filters and --limit require --all")
		}
		api, err := a.Dial()
		if err != nil {
			return err
		}
		if !all {
			return applyToNamed(ctx, a, api, action, req, args)
		}
		req.filter, err = filters.filter(ctx, api)
		if err != nil {
			return err
		}
		return applyToAll(ctx, a, api, action, req)
	})
	filters.addFlags(c)
	c.Flags().StringVar(&req.reason, "reason", "", "reason to record in the event log (required unless --dry-run is set)")
	c.Flags().BoolVar(&all, "all", false, "select all dead letters that match the filters")
	c.Flags().BoolVar(&req.dryRun, "dry-run", false, "show what would be done or refused, without changing anything")
	c.Flags().Uint32Var(&req.limit, "limit", 0, "maximum number of dead letters to process with --all (0 for no limit)")
	cmdline.GroupFlags(c, cmdline.CommonGroup, "reason", "all", "dry-run", "limit")
	return c
}

// applyToNamed applies the action to the named dead letters. If there is only one and it is
// refused, the refusal becomes the command's error.
func applyToNamed(
	ctx context.Context, a *core.App, api *core.Client, action bulkAction, req bulkRequest, names []string,
) error {
	for _, text := range names {
		id, err := api.ResolveDeadLetter(ctx, text)
		if err != nil {
			return err
		}
		if !slices.Contains(req.ids, id) {
			req.ids = append(req.ids, id)
		}
	}
	if action.alwaysConfirm && !req.dryRun {
		subject := "job " + req.ids[0]
		if len(req.ids) > 1 {
			subject = fmt.Sprintf("%d dead letters", len(req.ids))
		}
		if err := a.Confirm("%s %s", action.verb, subject); err != nil {
			return err
		}
	}
	res, err := action.call(ctx, api, req)
	if err != nil {
		return err
	}
	outcomes := res.GetOutcomes()
	if len(outcomes) == 1 && outcomes[0].Code != 0 {
		return outcomeError(outcomes[0])
	}
	var counts outcomeCounts
	if err := printOutcomes(a, outcomes, action, req.dryRun, &counts); err != nil {
		return err
	}
	return counts.report(a, action, req.dryRun)
}

// applyToAll applies the action to every dead letter that matches the filter. It walks the list
// once, from newest to oldest, so a job that is dead-lettered again in the meantime is not
// processed twice.
func applyToAll(ctx context.Context, a *core.App, api *core.Client, action bulkAction, req bulkRequest) error {
	if !req.dryRun {
		if err := confirmAll(ctx, a, api, action, req); err != nil {
			return err
		}
	}
	var counts outcomeCounts
	for left := req.limit; ; {
		req.limit = maxBulk
		if left > 0 {
			req.limit = min(left, maxBulk)
		}
		res, err := action.call(ctx, api, req)
		if err != nil {
			return err
		}
		if err := printOutcomes(a, res.GetOutcomes(), action, req.dryRun, &counts); err != nil {
			return err
		}
		if left > 0 {
			left -= min(left, uint32(len(res.GetOutcomes())))
			if left == 0 {
				break
			}
		}
		req.token = res.GetNextPageToken()
		if req.token == "" {
			break
		}
	}
	return counts.report(a, action, req.dryRun)
}

// confirmAll counts the affected dead letters with a dry run and asks the user for confirmation.
func confirmAll(ctx context.Context, a *core.App, api *core.Client, action bulkAction, req bulkRequest) error {
	if a.Yes {
		return nil
	}
	req.dryRun = true
	req.limit = min(req.limit, maxBulk)
	if req.limit == 0 {
		req.limit = maxBulk
	}
	res, err := action.call(ctx, api, req)
	if err != nil {
		return err
	}
	n, more := 0, ""
	for _, o := range res.GetOutcomes() {
		if o.Code == 0 {
			n++
		}
	}
	if res.GetNextPageToken() != "" && req.limit == maxBulk {
		more = " or more"
	}
	return a.Confirm("%s %d%s dead letters", action.verb, n, more)
}

// outcomeCounts counts the dead letters that were processed and those that were refused.
type outcomeCounts struct{ done, refused int }

// report prints the counts. It returns an error if any dead letter was refused, except in a dry
// run.
func (c outcomeCounts) report(a *core.App, action bulkAction, dry bool) error {
	outcome := action.doneText
	if dry {
		outcome = action.dryRunText
	}
	a.Logf("%d %s, %d refused", c.done, outcome, c.refused)
	if c.refused == 0 || dry {
		return nil
	}
	return core.Exitf(core.ExitFailed, "%d of %d dead letters were refused", c.refused, c.done+c.refused)
}

// jsonOutcome is one line of the --json output of "dlq requeue" and "dlq discard".
type jsonOutcome struct {
	ID     string `json:"id"`
	Done   string `json:"done"`
	Code   string `json:"code,omitempty"`
	Reason string `json:"reason,omitempty"`
	Detail string `json:"detail,omitempty"`
}

// printOutcomes prints one line per outcome and adds the outcomes to counts.
func printOutcomes(
	a *core.App, outcomes []*operatorv1.DeadLetterOutcome, action bulkAction, dry bool, counts *outcomeCounts,
) error {
	outcome := action.doneText
	if dry {
		outcome = action.dryRunText
	}
	for _, o := range outcomes {
		line := jsonOutcome{ID: o.Id, Done: strings.ReplaceAll(outcome, " ", "_")}
		if o.Code != 0 {
			line = jsonOutcome{
				ID:     o.Id,
				Done:   "refused",
				Code:   connect.Code(o.Code).String(),
				Reason: o.Reason,
				Detail: o.Detail,
			}
			counts.refused++
		} else {
			counts.done++
		}
		if a.JSON {
			if err := a.PrintJSON(line); err != nil {
				return err
			}
		}
	}
	if a.JSON {
		return nil
	}
	return a.PrintTable("JOB OUTCOME REASON TENANT DETAIL", func(row func(...any)) {
		for _, o := range outcomes {
			switch {
			case o.Code != 0:
				row(o.Id, "refused", o.Reason, o.DeadLetter.GetTenant(), o.Detail)
			default:
				row(o.Id, outcome, core.EnumName(o.DeadLetter.GetReason()), o.DeadLetter.GetTenant(), o.DeadLetter.GetDetail())
			}
		}
	})
}

// outcomeError converts the refusal of a dead letter to a Connect error.
func outcomeError(o *operatorv1.DeadLetterOutcome) error {
	err := connect.NewError(connect.Code(o.Code), errors.New(o.Detail))
	if d, derr := connect.NewErrorDetail(&errdetails.ErrorInfo{Reason: o.Reason}); derr == nil {
		err.AddDetail(d)
	}
	return err
}
