package workcmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// JobCommand returns "shardy job".
func JobCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{Use: "job", Short: "Submit and manage individual jobs"}
	c.AddCommand(jobSubmit(a), jobList(a), jobDescribe(a), jobWatch(a), jobCancel(a), jobDelete(a), jobExplain(a),
		jobTail(a), jobResult(a), jobMirror(a))
	return c
}

func jobSubmit(a *core.App) *cobra.Command {
	var options submit.Options
	var input string
	var wait bool
	c := &cobra.Command{
		Use: "submit MODULE", Short: "Submit a job that runs an admitted module on one input", Args: cobra.ExactArgs(1),
		Example: "  shardy job submit 3f9a2c --input chunk.bin --wait",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			module, err := api.ResolveModule(ctx, args[0])
			if err != nil {
				return err
			}
			job, err := options.NewJob(module, nil)
			if err != nil {
				return err
			}
			job.Spec, err = options.SegmentJob(ctx, a.Workspace(), Remote(a, api), job.Spec)
			if err != nil {
				return err
			}
			prepared, err := submit.PrepareJob(ctx, a.Workspace(), Remote(a, api), input, job.Spec)
			if err != nil {
				return err
			}
			job.Payload = prepared.Payload
			job.Spec.Input = prepared.Ref
			id, err := submitOne(ctx, api, job)
			if err != nil {
				return err
			}
			if job.Spec.SegmentFuel > 0 {
				defer warnOfUnsavedWork(ctx, a, api, id)
			}
			if wait {
				return watchJobs(ctx, a, api, []string{id})
			}
			if a.JSON {
				return a.PrintJSON(map[string]string{"id": id})
			}
			return a.PrintLine("%s", id)
		}),
	}
	c.Flags().StringVar(&input, "input", "-", "input file, - for stdin")
	c.Flags().BoolVar(&wait, "wait", false, "wait for the verdict")
	addJobFlags(&options, c, "pool")
	addSegmentFlag(&options, c)
	cmdline.GroupFlags(c, cmdline.CommonGroup, "input", "wait", "fuel")
	return c
}

func submitOne(ctx context.Context, api *core.Client, job *operatorv1.NewJob) (string, error) {
	res, err := api.SubmitJobs(ctx, &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{job}})
	if err != nil {
		return "", err
	}
	if r := res.Jobs[0]; r.Code != 0 {
		return "", core.RejectedJobError(r)
	}
	return res.Jobs[0].Id, nil
}

func jobList(a *core.App) *cobra.Command {
	var p core.Paging
	var state, tenant, pipeline, kind string
	c := &cobra.Command{
		Use: "list", Short: "List jobs", Args: cobra.NoArgs, Example: "  shardy job list --state dead_lettered --json",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			s, err := submit.ParseEnum[operatorv1.JobState]("state", state)
			if err != nil {
				return err
			}
			k, err := submit.ParseEnum[eventv1.JobKind]("kind", kind)
			if err != nil {
				return err
			}
			api, err := a.Dial()
			if err != nil {
				return err
			}
			rows, next, err := core.FetchPages(ctx, p,
				func(ctx context.Context, size uint32, token string) ([]*operatorv1.JobRow, string, error) {
					res, err := api.ListJobs(ctx, &operatorv1.ListJobsRequest{
						State: s, Tenant: tenant, Pipeline: pipeline, Kind: k, PageSize: size, PageToken: token,
					})
					return res.GetJobs(), res.GetNextPageToken(), err
				})
			if err != nil {
				return err
			}
			return core.PrintList(a, "jobs", rows, next, "ID STATE KIND TENANT PIPELINE SUBMITTED BECAUSE",
				func(j *operatorv1.JobRow) []any {
					reason := ""
					switch {
					case j.DeadLetter != 0:
						reason = core.EnumName(j.DeadLetter)
					case j.Basis != 0:
						reason = core.EnumName(j.Basis)
					}
					kind := core.EnumName(j.Kind)
					if j.SegmentOf != "" {
						kind += "/segment"
					}
					return []any{
						j.Id, core.EnumName(j.State), kind, j.Tenant, j.Pipeline, core.FormatTime(j.SubmittedUs), reason,
					}
				})
		}),
	}
	p.AddFlags(c)
	c.Flags().StringVar(&state, "state", "", "filter by state: open, verified, dead_lettered, cancelled or discarded")
	c.Flags().StringVar(&tenant, "tenant", "", "filter by tenant")
	c.Flags().StringVar(&pipeline, "pipeline", "", "filter by pipeline")
	c.Flags().StringVar(&kind, "kind", "", kindFilterHelp)
	return c
}

func jobDescribe(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "describe JOB", Short: "Show a job with its slots and results", Args: cobra.ExactArgs(1),
		Example: "  shardy job describe 01k9x2",
		RunE: core.RunWithID(a, (*core.Client).ResolveJob, func(ctx context.Context, api *core.Client, id string) error {
			res, err := api.GetJob(ctx, &operatorv1.GetJobRequest{Id: id})
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintMessage(res.Job)
			}
			return describeJob(a, res.Job)
		}),
	}
}

func describeJob(a *core.App, j *operatorv1.Job) error {
	err := a.PrintFields("job", j.Id, "state", core.EnumName(j.State), "note", deletedText(j.Deleted),
		"kind", core.EnumName(j.Spec.GetKind()), "tenant", j.Spec.GetTenant(),
		"pool", j.Spec.GetPool(), "pipeline", j.Spec.GetPipeline(), "module", core.Hex(j.Spec.GetModule()),
		"input", fmt.Sprintf("%s, %x", core.FormatBytes(j.Spec.GetInput().GetSize()), j.Spec.GetInput().GetSha256()),
		"fuel limit", j.Spec.GetFuelLimit(), "submitted", core.FormatTime(j.SubmittedUs),
		"decided", core.FormatTime(j.DecidedUs),
		"segment of", j.Spec.GetSegment().GetJob(), "computed", longchunk.Text(j.Progress), "warning", j.Progress.GetWarning(),
		"round and wave", fmt.Sprintf("%d, %d", j.Round, j.Wave),
		"verdict", verdictText(j.State, j.Verdict, j.DeadLetter), "cause", j.Diagnosis.GetCause(),
		"replaces", j.Spec.GetReplaces(),
		"replaced by", j.ReplacedBy, "ended by", j.EndedBy, "because", j.EndedReason)
	if err != nil {
		return err
	}
	if err := printStandardError(a, j.Diagnosis.GetStderr()); err != nil {
		return err
	}
	if j.Spec.GetSegmentFuel() > 0 { // Only its segments have slots.
		return nil
	}
	a.PrintBlankLine()
	return a.PrintTable("SLOT STATE ATTEMPT WORKER DETAIL", func(row func(...any)) {
		for _, s := range j.Slots {
			row(s.Slot, s.State, s.Attempt, core.Hex(s.Worker), s.Detail)
		}
	})
}

func verdictText(state operatorv1.JobState, v *eventv1.TaskVerified, d *eventv1.JobDeadLettered) string {
	switch state {
	case operatorv1.JobState_JOB_STATE_VERIFIED:
		if v.GetSegmented() {
			return fmt.Sprintf("%s: %d fuel, %s", core.EnumName(v.Basis), v.Fuel, core.FormatBytes(v.Output.GetSize()))
		}
		return fmt.Sprintf("%s: slots %v agree, %v contradicted; %d fuel, %s", core.EnumName(v.GetBasis()), v.GetAgreeing(),
			v.GetContradicted(), v.GetFuel(), core.FormatBytes(v.GetOutput().GetSize()))
	case operatorv1.JobState_JOB_STATE_DEAD_LETTERED, operatorv1.JobState_JOB_STATE_DISCARDED:
		if d != nil { // The update for a discard does not repeat the failure.
			return fmt.Sprintf("%s: %s", core.EnumName(d.Reason), d.Detail)
		}
	}
	return ""
}

func jobWatch(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "watch [JOB...]", Short: "Follow the given jobs until they end, or all jobs indefinitely",
		Example: "  shardy job watch 01k9x2 01k9x3 --timeout 1m",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			ids := make([]string, len(args))
			for i, text := range args {
				ids[i], err = api.ResolveJob(ctx, text)
				if err != nil {
					return err
				}
			}
			return watchJobs(ctx, a, api, ids)
		}),
	}
}

// watchJobs prints updates until every job in ids has ended, and returns an error if any of them
// was not verified. If ids is empty, it prints the updates of all jobs indefinitely.
func watchJobs(ctx context.Context, a *core.App, api *core.Client, ids []string) error {
	if len(ids) == 0 {
		return a.WatchAll(ctx, api, func(res *operatorv1.WatchJobsResponse) (bool, error) {
			for _, u := range res.Updates {
				if err := PrintUpdate(a, u); err != nil {
					return true, err
				}
			}
			return false, nil
		})
	}
	if len(ids) == 1 {
		begin := time.Now()
		defer startExplainingWaits(ctx, a, api, waitTarget{
			idle: func() time.Duration { return time.Since(begin) }, job: func(context.Context) string { return ids[0] },
			note: func(line string) { a.Logf("%s", line) },
		})()
	} else {
		defer a.Waiting("the jobs to end")()
	}
	pending, unverified := map[string]bool{}, 0 // The value is true once the job has been printed as open.
	for _, id := range ids {
		pending[id] = false
	}
	err := core.ReceiveWithRetry(ctx, api,
		func(ctx context.Context) (*connect.ServerStreamForClient[operatorv1.WatchJobsResponse], error) {
			return api.WatchJobs(ctx, &operatorv1.WatchJobsRequest{Ids: slices.Sorted(maps.Keys(pending))})
		}, func(res *operatorv1.WatchJobsResponse) (bool, error) {
			for _, u := range res.Updates {
				reportedOpen, isPending := pending[u.Id]
				isOpen := u.State == operatorv1.JobState_JOB_STATE_OPEN
				if !isPending || reportedOpen && isOpen {
					continue // duplicate update
				}
				if err := PrintUpdate(a, u); err != nil {
					return true, err
				}
				if isOpen {
					pending[u.Id] = true
					continue
				}
				if u.State != operatorv1.JobState_JOB_STATE_VERIFIED {
					unverified++
				}
				delete(pending, u.Id)
			}
			return len(pending) == 0, nil
		})
	if err == nil && unverified > 0 {
		err = core.Exitf(core.ExitFailed, "%d of %d jobs ended without a verified result", unverified, len(ids))
	}
	return err
}

// PrintUpdate prints a job's new state on one line.
func PrintUpdate(a *core.App, u *operatorv1.JobUpdate) error {
	if a.JSON {
		return a.PrintMessage(u)
	}
	line := u.Id + "  " + core.EnumName(u.State)
	if v := verdictText(u.State, u.Verdict, u.DeadLetter); v != "" {
		line += "  " + v
	}
	return a.PrintLine("%s", line)
}

func jobCancel(a *core.App) *cobra.Command {
	var reason string
	c := &cobra.Command{
		Use: "cancel JOB", Short: "Cancel an open job permanently", Args: cobra.ExactArgs(1),
		Example: "  shardy job cancel 01k9x2 --reason 'wrong input' --yes",
		RunE: core.RunWithID(a, (*core.Client).ResolveJob, func(ctx context.Context, api *core.Client, id string) error {
			if err := a.Confirm("cancel job %s", id); err != nil {
				return err
			}
			_, err := api.CancelJob(ctx, &operatorv1.CancelJobRequest{Id: id, Reason: reason})
			return ReportDone(a, err, id, "cancelled")
		}),
	}
	c.Flags().StringVar(&reason, "reason", "", "reason to record in the event log")
	return c
}

// ReportDone reports that action, such as "cancelled", was applied to the object id. If err is not
// nil, it prints nothing and returns err.
func ReportDone(a *core.App, err error, id, action string) error {
	if err != nil {
		return err
	}
	if a.JSON {
		return a.PrintJSON(map[string]string{"id": id, "done": action})
	}
	a.Logf("%s: %s", id, action)
	return nil
}

func jobExplain(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "explain JOB", Short: "Explain the current state of a job", Args: cobra.ExactArgs(1),
		Example: "  shardy job explain 01k9x2",
		RunE: core.RunWithID(a, (*core.Client).ResolveJob, func(ctx context.Context, api *core.Client, id string) error {
			res, err := api.ExplainJob(ctx, &operatorv1.ExplainJobRequest{Id: id})
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintMessage(res)
			}
			return a.PrintLines(res.Lines...)
		}),
	}
}

func jobResult(a *core.App) *cobra.Command {
	var to string
	c := &cobra.Command{
		Use: "result JOB", Short: "Download the output of a verified job", Args: cobra.ExactArgs(1),
		Example: "  shardy job result 01k9x2 --output out.bin",
		RunE: core.RunWithID(a, (*core.Client).ResolveJob, func(ctx context.Context, api *core.Client, id string) error {
			out, err := a.Workspace().OpenOutput(ctx, to)
			if err != nil {
				return err
			}
			_, warning, err := api.WriteResult(ctx, id, out)
			if warning != "" {
				a.Workspace().Warn(warning)
			}
			return out.Finish(err)
		}),
	}
	core.OutputFlag(c, &to, "output", "o", "-", "file to write, - for stdout")
	return c
}
