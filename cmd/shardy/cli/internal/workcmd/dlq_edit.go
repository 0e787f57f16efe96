package workcmd

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/written"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// editFlags are what can be edited. Only flags that were given count.
type editFlags struct {
	module, input, fuel string
	tier                uint32
	memory, maxOutput   uint64
	priority            int32
	labels              []string
	noLabels            bool
	overrides           operatorv1.PolicyOverrides
	reason              string
	dryRun, wait        bool
}

func (e *editFlags) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&e.module, "module", "", "another admitted module")
	f.StringVar(&e.input, "input", "", "file with another input, - for stdin")
	f.StringVar(&e.fuel, "fuel-limit", "", "fuel that the chunk may use, for example 2e9")
	f.Uint32Var(&e.tier, "min-tier", 0, "least tier of the workers, 1 to 3 (0: as deployed)")
	f.Uint64Var(&e.memory, "min-memory", 0, "least memory of the workers, in bytes")
	f.Int32Var(&e.priority, "priority", 0, "-100 to 100, higher first")
	f.StringArrayVar(&e.labels, "label", nil, "KEY=VALUE, may be repeated; replaces all labels")
	f.BoolVar(&e.noLabels, "no-labels", false, "without labels")
	f.Uint64Var(&e.maxOutput, "max-output", 0, "most bytes of an output (0: the deployment's limit)")
	f.Uint32Var(&e.overrides.Redundancy, "redundancy", 0, "replicas to begin with")
	f.Uint32Var(&e.overrides.Margin, "margin", 0, "lead over the runner-up that decides")
	f.Uint32Var(&e.overrides.MaxReplicas, "max-replicas", 0, "results before the referee is asked")
	f.Uint32Var(&e.overrides.MaxAttempts, "max-attempts", 0, "deliveries of a slot")
	f.Uint32Var(&e.overrides.AckTimeoutMs, "ack-timeout-ms", 0, "from the delivery to the acknowledgement")
	f.Uint32Var(&e.overrides.MaxExecutionTimeoutMs, "max-execution-timeout-ms", 0, "from the acknowledgement to the result")
	f.StringVar(&e.reason, "reason", "", "why, for the record")
	f.BoolVar(&e.dryRun, "dry-run", false, "only show the job that would be submitted")
	f.BoolVar(&e.wait, "wait", false, "wait for the new job's verdict")
}

func dlqEdit(a *core.App) *cobra.Command {
	var e editFlags
	c := &cobra.Command{
		Use: "edit JOB", Short: "Submit a changed job in the place of a dead letter", Args: cobra.ExactArgs(1),
		Long: "Submit a changed job in the place of a dead letter, which is discarded. What no flag names stays as it was. " +
			"A chunk of a pipeline stays that chunk. Repeating an edit finds the same job.",
		Example: "  shardy dlq edit 01k9x2 --fuel-limit 2e9 --reason 'ran out of fuel' --wait",
	}
	c.RunE = core.RunWithID(a, (*core.Client).ResolveDeadLetter, func(ctx context.Context, api *core.Client, id string) error {
		if e.reason == "" && !e.dryRun {
			return core.Usagef("--reason is needed")
		}
		edit, err := e.buildEdit(ctx, a, api, id, c.Flags().Changed)
		if err != nil {
			return err
		}
		res, err := api.EditDeadLetter(ctx, &operatorv1.EditDeadLetterRequest{Id: id, Edit: edit, Reason: e.reason, DryRun: e.dryRun})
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

// edit makes a request of the flags that were given.
func (e *editFlags) buildEdit(ctx context.Context, a *core.App, api *core.Client, id string, changed func(string) bool) (*operatorv1.DeadLetterEdit, error) {
	edit := &operatorv1.DeadLetterEdit{}
	var err error
	if changed("module") {
		if edit.Module, err = api.ResolveModule(ctx, e.module); err != nil {
			return nil, err
		}
	}
	if changed("input") {
		if edit.Payload, err = a.ReadInput(e.input, MaxInput); err != nil {
			return nil, err
		}
		if len(edit.Payload) == 0 {
			return nil, core.Usagef("--input %s is empty", e.input)
		}
	}
	if changed("fuel-limit") {
		fuel, err := parseFuel(e.fuel)
		if err != nil {
			return nil, err
		}
		edit.FuelLimit = &fuel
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
		if edit.Labels, err = e.labelList(); err != nil {
			return nil, err
		}
	}
	if changed("max-output") {
		// The output's form is changed as a whole: the rest of it is the dead letter's.
		old, err := api.DescribeDeadLetter(ctx, &operatorv1.DescribeDeadLetterRequest{Id: id})
		if err != nil {
			return nil, err
		}
		if edit.Output = old.Job.GetSpec().GetOutput(); edit.Output == nil {
			edit.Output = &eventv1.OutputSpec{}
		}
		edit.Output.MaxBytes = e.maxOutput
	}
	if proto.Size(&e.overrides) > 0 {
		edit.Overrides = &e.overrides
	}
	return edit, nil
}

func (e *editFlags) labelList() (*operatorv1.LabelList, error) {
	list := &operatorv1.LabelList{}
	if e.noLabels && len(e.labels) > 0 {
		return nil, core.Usagef("--label and --no-labels: want one of them")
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

// parseFuel reads a whole number, also one like 2e9.
func parseFuel(text string) (uint64, error) {
	if _, err := written.Whole(text); err != nil {
		return 0, core.Usagef("--fuel-limit %w", err)
	}
	if n, err := strconv.ParseUint(text, 10, 64); err == nil {
		return n, nil
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil || f < 1 || f >= 1<<53 || f != math.Trunc(f) {
		return 0, core.Usagef("--fuel-limit %q: want a whole number, for example 2e9", text)
	}
	return uint64(f), nil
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
