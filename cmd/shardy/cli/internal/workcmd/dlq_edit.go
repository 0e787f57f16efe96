package workcmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// editFlags are the flags of "dlq edit". Only flags that are set on the command line change the
// job.
type editFlags struct {
	module, input     string
	fuel              uint64
	tier              uint32
	memory, maxOutput uint64
	priority          int32
	labels            []string
	noLabels          bool
	overrides         operatorv1.PolicyOverrides
	reason            string
	dryRun, wait      bool
}

func (e *editFlags) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&e.module, "module", "", "replace the module with this admitted module")
	f.StringVar(&e.input, "input", "", "replace the input with the content of this file, - for stdin")
	f.Uint64Var(&e.fuel, "fuel-limit", 0,
		"maximum fuel for the job, for example 2e9; one unit is about one instruction (alias: --fuel)")
	f.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "fuel" { // This is the flag's name in the other commands.
			name = "fuel-limit"
		}
		return pflag.NormalizedName(name)
	})
	f.Uint32Var(&e.tier, "min-tier", 0,
		"minimum worker tier, by measured speed and memory: 1 (lowest) to 3 (0 for any tier)")
	f.Uint64Var(&e.memory, "min-memory", 0, "minimum worker memory, in bytes")
	f.Int32Var(&e.priority, "priority", 0, "priority among the tenant's own jobs, -100 to 100; higher runs first")
	f.StringArrayVar(&e.labels, "label", nil, "replace all labels with the given KEY=VALUE pairs (repeatable)")
	f.BoolVar(&e.noLabels, "no-labels", false, "remove all labels")
	f.Uint64Var(&e.maxOutput, "max-output", 0, "maximum size of the output, in bytes (0 for the deployment's limit)")
	f.Uint32Var(&e.overrides.Redundancy, "redundancy", 0, "number of replicas that the job starts with")
	f.Uint32Var(&e.overrides.Margin, "margin", 0, "lead in votes over the runner-up that a result needs to be accepted")
	f.Uint32Var(&e.overrides.MaxReplicas, "max-replicas", 0,
		"maximum number of results in a round before the orchestrator recomputes the job to decide it")
	f.Uint32Var(&e.overrides.MaxAttempts, "max-attempts", 0, "maximum number of delivery attempts per slot")
	f.Uint32Var(&e.overrides.AckTimeoutMs, "ack-timeout-ms", 0,
		"time for a worker to acknowledge a delivered task, in milliseconds")
	f.Uint32Var(&e.overrides.MaxExecutionTimeoutMs, "max-execution-timeout-ms", 0,
		"maximum time from a worker's acknowledgement to its result, in milliseconds")
	f.StringVar(&e.reason, "reason", "", "reason to record in the event log (required unless --dry-run is set)")
	f.BoolVar(&e.dryRun, "dry-run", false, "show the changes without submitting the job")
	f.BoolVar(&e.wait, "wait", false, "wait for the new job's verdict")
	cmdline.GroupFlags(c, cmdline.CommonGroup, "module", "input", "fuel-limit", "reason", "dry-run", "wait")
	cmdline.GroupFlags(c, "Job", "min-tier", "min-memory", "priority", "label", "no-labels", "max-output")
	cmdline.GroupFlags(c, "Policy", "redundancy", "margin", "max-replicas", "max-attempts", "ack-timeout-ms",
		"max-execution-timeout-ms")
}

func dlqEdit(a *core.App) *cobra.Command {
	var e editFlags
	c := &cobra.Command{
		Use: "edit JOB", Short: "Replace a dead letter with a modified job", Args: cobra.ExactArgs(1),
		Long:    "Submit a modified copy of a dead-lettered job and discard the dead letter. Settings that no flag changes keep their values. " + "If the job is a chunk of a pipeline, the new job takes its place there. Repeating the same edit returns the same new job.",
		Example: "  shardy dlq edit 01k9x2 --fuel-limit 2e9 --reason 'ran out of fuel' --wait",
	}
	c.RunE = core.RunWithID(a, (*core.Client).ResolveDeadLetter,
		func(ctx context.Context, api *core.Client, id string) error {
			if e.reason == "" && !e.dryRun {
				return core.Usagef("--reason is required")
			}
			edit, err := e.buildEdit(ctx, a, api, id, c.Flags().Changed)
			if err != nil {
				return err
			}
			res, err := api.EditDeadLetter(ctx, &operatorv1.EditDeadLetterRequest{
				Id:     id,
				Edit:   edit,
				Reason: e.reason,
				DryRun: e.dryRun,
			})
			if err != nil {
				return err
			}
			if e.wait && !e.dryRun {
				a.Logf("%s: replaced by %s", id, res.Id)
				return watchJobs(ctx, a, api, []string{res.Id})
			}
			if a.JSON {
				return a.PrintMessage(res)
			}
			return describeEdit(a, id, res, e.dryRun)
		})
	e.addFlags(c)
	return c
}

// buildEdit converts the flags that were set on the command line to an API edit.
func (e *editFlags) buildEdit(
	ctx context.Context, a *core.App, api *core.Client, id string, changed func(string) bool,
) (*operatorv1.DeadLetterEdit, error) {
	edit := &operatorv1.DeadLetterEdit{}
	var err error
	if changed("module") {
		edit.Module, err = api.ResolveModule(ctx, e.module)
		if err != nil {
			return nil, err
		}
	}
	if changed("input") {
		old, err := api.DescribeDeadLetter(ctx, &operatorv1.DescribeDeadLetterRequest{Id: id})
		if err != nil {
			return nil, err
		}
		work := &eventv1.JobSpec{Module: old.Job.GetSpec().GetModule(), Shared: old.Job.GetSpec().GetShared()}
		if edit.Module != nil {
			work.Module = edit.Module
		}
		input, err := submit.PrepareJob(ctx, a.Workspace(), Remote(a, api), e.input, work)
		if err != nil {
			return nil, err
		}
		edit.Payload = input.Payload
		edit.Input = input.Ref
		if len(edit.Payload) == 0 && edit.Input == nil {
			return nil, core.Usagef("--input %s is empty", e.input)
		}
	}
	if changed("fuel-limit") {
		edit.FuelLimit = &e.fuel
	}
	if changed("min-tier") {
		edit.MinTier = &e.tier
	}
	if changed("min-memory") {
		edit.MinMemoryBytes = &e.memory
	}
	if changed("priority") {
		edit.Priority = &e.priority
	}
	if changed("label") || e.noLabels {
		edit.Labels, err = e.labelList()
		if err != nil {
			return nil, err
		}
	}
	if changed("max-output") {
		// The API replaces the output spec as a whole, so start from that of the dead letter.
		old, err := api.DescribeDeadLetter(ctx, &operatorv1.DescribeDeadLetterRequest{Id: id})
		if err != nil {
			return nil, err
		}
		edit.Output = old.Job.GetSpec().GetOutput()
		if edit.Output == nil {
			edit.Output = &eventv1.OutputSpec{}
		}
		edit.Output.MaxBytes = e.maxOutput
		edit.Output.MaxBytesIsDefault = false
	}
	if proto.Size(&e.overrides) > 0 {
		edit.Overrides = &e.overrides
	}
	return edit, nil
}

func (e *editFlags) labelList() (*operatorv1.LabelList, error) {
	list := &operatorv1.LabelList{}
	if e.noLabels && len(e.labels) > 0 {
		return nil, core.Usagef("--label and --no-labels cannot be used together")
	}
	for _, l := range e.labels {
		key, value, ok := strings.Cut(l, "=")
		if !ok {
			return nil, core.Usagef("--label %q: want KEY=VALUE", l)
		}
		list.Labels = append(list.Labels, &eventv1.Label{Key: key, Value: value})
	}
	return list, nil
}

func describeEdit(a *core.App, old string, res *operatorv1.EditDeadLetterResponse, dryRun bool) error {
	outcome := "replaced by"
	if dryRun {
		outcome = "would be replaced by"
	}
	a.Logf("%s: %s %s", old, outcome, res.Id)
	err := a.PrintTable("FIELD BEFORE AFTER", func(row func(...any)) {
		for _, c := range res.Changes {
			row(c.Field, c.Before, c.After)
		}
	})
	if err != nil {
		return err
	}
	return a.PrintFields(fmt.Sprintf("new job%s", map[bool]string{true: ", not submitted", false: ""}[dryRun]), res.Id)
}
