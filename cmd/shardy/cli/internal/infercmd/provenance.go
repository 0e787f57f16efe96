package infercmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/gateway/client/inference"
	"github.com/shardy-network/orchestrator/gateway/client/provenance"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// startRecording implements --provenance for the command c.
func startRecording(f *inference.Request, a *core.App, c *cobra.Command, args []string) error {
	if f.IsGiven("provenance") && f.Input == "" {
		return core.Usagef("--provenance requires --input")
	}
	list := func(numbers []float32) string { // pflag prints only six decimal places.
		return strings.ReplaceAll(strings.Trim(fmt.Sprint(numbers), "[]"), " ", ",")
	}
	exact := map[string]string{"mean": list(f.Mean), "std": list(f.Deviation)}
	return f.StartRecording(a.Workspace(), workcmd.RecordedCommand(c, args, "worker-pool", exact), workcmd.ReleaseVersions)
}

// Replay replays "shardy infer".
func Replay(ctx context.Context, a *core.App, r *submit.Replay) error {
	f := new(inference.Request)
	f.Replay = r
	c := &cobra.Command{Args: cobra.ExactArgs(1)}
	addFlags(f, c)
	args, err := workcmd.ParseRecorded(&f.Request, c, r.Recorded.Command, "worker-pool")
	if err != nil {
		return err
	}
	if f.Input == "" {
		return provenance.Uncheckedf("the recorded command has no input")
	}
	ws := a.Workspace()
	if err := cmp.Or(f.CheckRecordedOutput(), ws.DeclareInput(f.Input), ws.DeclareInput(f.Classes)); err != nil {
		return err
	}
	return execute(ctx, a, args[0], f)
}
