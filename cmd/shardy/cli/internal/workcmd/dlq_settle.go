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

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// letterCall is one call about many dead letters.
type bulkRequest struct {
	ids    []string
	filter *operatorv1.DeadLetterFilter // without ids
	reason string
	dryRun bool
	limit  uint32
	token  string
}

// letterAnswer is what both kinds of calls answer with.
type bulkResponse interface {
	GetOutcomes() []*operatorv1.DeadLetterOutcome
	GetNextPageToken() string
}

// settling is what a command does to dead letters.
type bulkAction struct {
	verb, doneText, dryRunText string
	alwaysConfirm              bool // ask even about a single one
	call                       func(ctx context.Context, api *core.Client, x bulkRequest) (bulkResponse, error)
}

func dlqRequeue(a *core.App) *cobra.Command {
	return bulkCommand(a, "Open a new round for dead letters' jobs", bulkAction{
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
	return bulkCommand(a, "Give dead letters up for good", bulkAction{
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

// maxBulk is what the orchestrator does in one call.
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
			return core.Usagef("--reason is needed")
		case all == (len(args) > 0):
			return core.Usagef("name dead letters, or say --all")
		case len(args) > 0 && (filtered || c.Flags().Changed("limit")):
			return core.Usagef("filters and --limit go with --all")
		}
		api, err := a.Dial()
		if err != nil {
			return err
		}
		if !all {
			return applyToNamed(ctx, a, api, action, req, args)
		}
		if req.filter, err = filters.filter(ctx, api); err != nil {
			return err
		}
		return applyToAll(ctx, a, api, action, req)
	})
	filters.addFlags(c)
	c.Flags().StringVar(&req.reason, "reason", "", "why, for the record")
	c.Flags().BoolVar(&all, "all", false, "all dead letters that the filters let pass")
	c.Flags().BoolVar(&req.dryRun, "dry-run", false, "only show what would be done, and what would be refused")
	c.Flags().Uint32Var(&req.limit, "limit", 0, "with --all: at most so many, 0 for all")
	return c
}

// settleNamed is about the dead letters that are named. The refusal of a single one is the command's own.
func applyToNamed(ctx context.Context, a *core.App, api *core.Client, action bulkAction, req bulkRequest, names []string) error {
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

// settleAll goes on until the filter lets nothing more pass. What dies again meanwhile is not done again: the list is
// walked from the newest to the oldest, once.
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
			if left -= min(left, uint32(len(res.GetOutcomes()))); left == 0 {
				break
			}
		}
		if req.token = res.GetNextPageToken(); req.token == "" {
			break
		}
	}
	return counts.report(a, action, req.dryRun)
}

// confirmAll asks with the number of dead letters that it is about.
func confirmAll(ctx context.Context, a *core.App, api *core.Client, action bulkAction, req bulkRequest) error {
	if a.Yes {
		return nil
	}
	req.dryRun, req.limit = true, min(req.limit, maxBulk)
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

// tally counts what became of dead letters.
type outcomeCounts struct{ done, refused int }

// err says how it went; some that were refused make the command fail, but a dry run has done its work.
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

// outcomeLine is one document of dlq requeue and dlq discard.
type jsonOutcome struct {
	ID     string `json:"id"`
	Done   string `json:"done"`
	Code   string `json:"code,omitempty"`
	Reason string `json:"reason,omitempty"`
	Detail string `json:"detail,omitempty"`
}

// printOutcomes prints one line for each: all of a dry run, otherwise what people must know.
func printOutcomes(a *core.App, outcomes []*operatorv1.DeadLetterOutcome, action bulkAction, dry bool, counts *outcomeCounts) error {
	outcome := action.doneText
	if dry {
		outcome = action.dryRunText
	}
	for _, o := range outcomes {
		line := jsonOutcome{ID: o.Id, Done: strings.ReplaceAll(outcome, " ", "_")}
		if o.Code != 0 {
			line = jsonOutcome{ID: o.Id, Done: "refused", Code: connect.Code(o.Code).String(), Reason: o.Reason, Detail: o.Detail}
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

// refusedLetter is the refusal of a dead letter as an error of its own.
func outcomeError(o *operatorv1.DeadLetterOutcome) error {
	err := connect.NewError(connect.Code(o.Code), errors.New(o.Detail))
	if d, derr := connect.NewErrorDetail(&errdetails.ErrorInfo{Reason: o.Reason}); derr == nil {
		err.AddDetail(d)
	}
	return err
}
