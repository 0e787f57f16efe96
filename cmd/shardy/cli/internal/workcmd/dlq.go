package workcmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Help texts of filters that several commands share.
const (
	kindFilterHelp   = "filter by job kind: standard, stress (unverified), lite_test (known answer) or check (a recomputation that the orchestrator requested)"
	reasonFilterHelp = "filter by reason, comma-separated: delivery_exhausted, no_quorum, job_failed, ringer_failed (wrong result for a test job with a known answer)"
)

// DLQCommand returns "shardy dlq", which manages the dead-letter queue.
func DLQCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{
		Use: "dlq", Short: "Inspect, requeue, edit and discard dead letters",
		Long: "A dead letter is a job that ended without a verified result and was not cancelled. A round is one complete try of a\n" +
			"job; requeueing a dead letter starts a new round.",
	}
	c.AddCommand(dlqList(a), dlqDescribe(a), dlqPayload(a), dlqWatch(a), dlqRequeue(a), dlqDiscard(a), dlqEdit(a))
	return c
}

// deadLetterFlags are the flags that filter dead letters.
type deadLetterFlags struct {
	reasons                []string
	tenant, pipeline, kind string
	module, since, until   string
}

var deadLetterFlagNames = []string{"reason-code", "tenant", "pipeline", "kind", "module", "since", "until"}

func (l *deadLetterFlags) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringSliceVar(&l.reasons, "reason-code", nil, reasonFilterHelp)
	f.StringVar(&l.tenant, "tenant", "", "filter by tenant")
	f.StringVar(&l.pipeline, "pipeline", "", "filter by pipeline")
	f.StringVar(&l.kind, "kind", "", kindFilterHelp)
	f.StringVar(&l.module, "module", "", "filter by module")
	f.StringVar(&l.since, "since", "",
		"only jobs dead-lettered at or after this time: a duration before now (90m, 7d) or a time such as 2026-01-31T18:00:00Z")
	f.StringVar(&l.until, "until", "", "only jobs dead-lettered before this time, in the format of --since")
	cmdline.GroupFlags(c, "Filter", deadLetterFlagNames...)
}

// filter converts the flags to an API filter. It expands abbreviated module and pipeline IDs.
func (l *deadLetterFlags) filter(ctx context.Context, api *core.Client) (*operatorv1.DeadLetterFilter, error) {
	f := &operatorv1.DeadLetterFilter{Tenant: l.tenant}
	for _, text := range l.reasons {
		r, err := submit.ParseEnum[eventv1.DeadLetterReason]("reason-code", text)
		if err != nil {
			return nil, err
		}
		if r == 0 {
			return nil, core.Usagef("--reason-code must not be empty")
		}
		f.Reasons = append(f.Reasons, r)
	}
	var err error
	f.Kind, err = submit.ParseEnum[eventv1.JobKind]("kind", l.kind)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	f.FromUs, err = core.ParseTime("since", l.since, now)
	if err != nil {
		return nil, err
	}
	f.UntilUs, err = core.ParseTime("until", l.until, now)
	if err != nil {
		return nil, err
	}
	if l.module != "" {
		f.Module, err = api.ResolveModule(ctx, l.module)
		if err != nil {
			return nil, err
		}
	}
	if l.pipeline != "" {
		f.Pipeline, err = api.ResolvePipeline(ctx, l.pipeline)
	}
	return f, err
}

func dlqList(a *core.App) *cobra.Command {
	var p core.Paging
	var filters deadLetterFlags
	c := &cobra.Command{
		Use: "list", Short: "List dead letters", Args: cobra.NoArgs,
		Example: "  shardy dlq list --reason-code no_quorum,job_failed --since 24h",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			filter, err := filters.filter(ctx, api)
			if err != nil {
				return err
			}
			rows, next, err := core.FetchPages(ctx, p,
				func(ctx context.Context, size uint32, token string) ([]*operatorv1.DeadLetter, string, error) {
					res, err := api.ListDeadLetters(ctx, &operatorv1.ListDeadLettersRequest{
						Filter:    filter,
						PageSize:  size,
						PageToken: token,
					})
					return res.GetDeadLetters(), res.GetNextPageToken(), err
				})
			if err != nil {
				return err
			}
			return core.PrintList(a, "dead_letters", rows, next, "JOB REASON TENANT PIPELINE AT DETAIL",
				func(d *operatorv1.DeadLetter) []any {
					return []any{d.Id, core.EnumName(d.Reason), d.Tenant, d.Pipeline, core.FormatTime(d.AtUs), d.Detail}
				})
		}),
	}
	p.AddFlags(c)
	filters.addFlags(c)
	cmdline.GroupFlags(c, cmdline.CommonGroup, "limit", "page-token")
	return c
}

func dlqDescribe(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "describe JOB", Short: "Show a dead letter with its rounds, payloads and attempts", Args: cobra.ExactArgs(1),
		Example: "  shardy dlq describe 01k9x2",
		RunE: core.RunWithID(a, (*core.Client).ResolveDeadLetter,
			func(ctx context.Context, api *core.Client, id string) error {
				res, err := api.DescribeDeadLetter(ctx, &operatorv1.DescribeDeadLetterRequest{Id: id})
				if err != nil {
					return err
				}
				if a.JSON {
					return a.PrintMessage(res)
				}
				return describeDeadLetter(a, res)
			}),
	}
}

func describeDeadLetter(a *core.App, res *operatorv1.DescribeDeadLetterResponse) error {
	if err := describeJob(a, res.Job); err != nil {
		return err
	}
	a.PrintBlankLine()
	err := a.PrintTable("ROUND OPENED BY WAVES SLOTS ENDED DETAIL WHY", func(row func(...any)) {
		for _, r := range res.Rounds {
			row(r.Round, core.FormatTime(r.OpenedUs), r.By, r.Waves, r.Slots, core.EnumName(r.End.GetReason()),
				r.End.GetDetail(), r.Reason)
		}
	})
	if err != nil {
		return err
	}
	a.PrintBlankLine()
	err = a.PrintTable("PAYLOAD SIZE SHA256", func(row func(...any)) {
		for _, p := range res.Payloads {
			name := "input"
			if !p.Input {
				name = fmt.Sprintf("output of slot %d", p.Slot)
			}
			if p.Readable {
				row(name, core.FormatBytes(p.Ref.GetSize()), core.Hex(p.Ref.GetSha256()))
			} else {
				row(name, "hidden", "")
			}
		}
	})
	if err != nil {
		return err
	}
	a.PrintBlankLine()
	return a.PrintTable("SLOT ATTEMPT WORKER DISPATCHED ENDED OUTCOME", func(row func(...any)) {
		for _, t := range res.Attempts {
			outcome := t.Outcome
			if t.Rejected != 0 {
				outcome += " (" + core.EnumName(t.Rejected) + ")"
			}
			row(t.Slot, t.Attempt, core.Hex(t.Worker), core.FormatTime(t.DispatchedUs), core.FormatTime(t.EndedUs), outcome)
		}
	})
}

// DownloadPayload writes a part of a dead letter to a writer.
func DownloadPayload(ctx context.Context, api *core.Client, req *operatorv1.DownloadPayloadRequest, to io.Writer) error {
	_, err := client.Download(ctx, api.Client, to,
		func(ctx context.Context) (*connect.ServerStreamForClient[operatorv1.DownloadPayloadResponse], error) {
			return api.DownloadPayload(ctx, req)
		}, (*operatorv1.DownloadPayloadResponse).GetData)
	return err
}

func dlqPayload(a *core.App) *cobra.Command {
	var to string
	var slot uint32
	c := &cobra.Command{
		Use:     "payload JOB",
		Short:   "Download the input of a dead letter, or the output of one of its slots",
		Args:    cobra.ExactArgs(1),
		Example: "  shardy dlq payload 01k9x2 --out input.bin\n  shardy dlq payload 01k9x2 --output 1 --out slot1.bin",
	}
	c.RunE = core.RunWithID(a, (*core.Client).ResolveDeadLetter,
		func(ctx context.Context, api *core.Client, id string) error {
			req := &operatorv1.DownloadPayloadRequest{Id: id}
			if c.Flags().Changed("output") {
				req.Slot = &slot
			}
			out, err := a.Workspace().OpenOutput(ctx, to)
			if err != nil {
				return err
			}
			return out.Finish(DownloadPayload(ctx, api, req, out))
		})
	core.OutputFlag(c, &to, "out", "o", "-", "file to write, - for stdout")
	c.Flags().Uint32Var(&slot, "output", 0,
		"number of the `slot` whose output to download instead of the input; not a file (see --out); only an admin may do this before the dead letter is discarded")
	return c
}

func dlqWatch(a *core.App) *cobra.Command {
	var reasons []string
	c := &cobra.Command{
		Use: "watch", Short: "Print jobs as they are dead-lettered", Args: cobra.NoArgs,
		Example: "  shardy dlq watch --reason-code no_quorum --json",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			for _, text := range reasons {
				if _, err := submit.ParseEnum[eventv1.DeadLetterReason]("reason-code", text); err != nil {
					return err
				}
			}
			api, err := a.Dial()
			if err != nil {
				return err
			}
			return a.WatchAll(ctx, api, func(res *operatorv1.WatchJobsResponse) (bool, error) {
				for _, u := range res.Updates {
					wanted := len(reasons) == 0 || slices.Contains(reasons, core.EnumName(u.DeadLetter.GetReason()))
					if u.State != operatorv1.JobState_JOB_STATE_DEAD_LETTERED || !wanted {
						continue
					}
					if err := PrintUpdate(a, u); err != nil {
						return true, err
					}
				}
				return false, nil
			})
		}),
	}
	c.Flags().StringSliceVar(&reasons, "reason-code", nil, reasonFilterHelp)
	return c
}
