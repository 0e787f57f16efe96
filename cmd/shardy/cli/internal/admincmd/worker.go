package admincmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/projections/leaderboard"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// WorkerCommand returns the command that manages workers, with the given extra subcommands. In the
// shardy binary, the command that runs a worker replaces it and adopts its subcommands.
func WorkerCommand(a *core.App, extra ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: "worker", Short: "Inspect, drain, ban and reinstate workers"}
	c.AddCommand(extra...)
	c.AddCommand(workerList(a), workerDescribe(a), workerWatch(a),
		workerActionCommand(a, "drain", "Stop assigning tasks to a worker and let it finish its current ones", "drained", false,
			func(ctx context.Context, api *core.Client, key []byte, reason string) error {
				_, err := api.DrainWorker(ctx, &operatorv1.DrainWorkerRequest{Key: key, Reason: reason})
				return err
			}),
		workerActionCommand(a, "ban", "Revoke a worker's tasks and reject it from now on", "banned", true,
			func(ctx context.Context, api *core.Client, key []byte, reason string) error {
				_, err := api.BanWorker(ctx, &operatorv1.BanWorkerRequest{Key: key, Reason: reason})
				return err
			}),
		workerActionCommand(a, "hide-name", "Remove a worker's display name from the leaderboard, but keep its work",
			"name hidden", false, moderateName(true)),
		workerActionCommand(a, "show-name", "Return a worker's hidden display name to the leaderboard",
			"name shown", false, moderateName(false)),
		workerActionCommand(a, "reinstate", "End the drain, quarantine or ban of a worker", "reinstated", false,
			func(ctx context.Context, api *core.Client, key []byte, reason string) error {
				_, err := api.ReinstateWorker(ctx, &operatorv1.ReinstateWorkerRequest{Key: key, Reason: reason})
				return err
			}))
	return c
}

func moderateName(hidden bool) workerAction {
	return func(ctx context.Context, api *core.Client, key []byte, reason string) error {
		_, err := api.ModerateName(ctx, &operatorv1.ModerateNameRequest{Key: key, Hidden: hidden, Reason: reason})
		return err
	}
}

func nameText(w *operatorv1.Worker) string {
	return leaderboard.DescribeName(w.Claim.GetDisplayName(), w.NameHidden)
}

func workerList(a *core.App) *cobra.Command {
	var p core.Paging
	var state string
	var tier uint32
	c := &cobra.Command{
		Use: "list", Short: "List workers", Args: cobra.NoArgs, Example: "  shardy worker list --state connected --tier 2",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			rows, next, err := core.FetchPages(ctx, p, func(ctx context.Context, size uint32, token string) ([]*operatorv1.Worker, string, error) {
				res, err := api.ListWorkers(ctx, &operatorv1.ListWorkersRequest{Tier: tier, State: state, PageSize: size, PageToken: token})
				return res.GetWorkers(), res.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			const heading = "KEY STATE TIER PROVEN CREDITS HOLDS AGREED CONTRADICTED SEEN POOL VERSION NAME"
			return core.PrintList(a, "workers", rows, next, heading, func(w *operatorv1.Worker) []any {
				return []any{
					core.Hex(w.Key), w.State, w.Tier, gflops(w.Proven), w.Credits, w.InFlight, w.Record.GetAgreed(),
					w.Record.GetContradicted(), core.FormatTime(w.LastSeenUs), w.Pool, w.Claim.GetAgent(), nameText(w),
				}
			})
		}),
	}
	p.AddFlags(c)
	c.Flags().StringVar(&state, "state", "", "filter by state: connected, disconnected, rejected, draining, quarantined or banned")
	c.Flags().Uint32Var(&tier, "tier", 0, "filter by tier of measured speed and memory: 1 (lowest) to 3")
	return c
}

func gflops(p *eventv1.Proven) string {
	if p == nil {
		return ""
	}
	return fmt.Sprintf("%.2f GFLOPS", float64(p.Mflops)/1000)
}

// gpuText returns a suffix with the GPU name that a worker reported, or "" if it reported no GPU.
func gpuText(g *eventv1.Gpu) string {
	if g == nil {
		return ""
	}
	return ", GPU " + cmp.Or(strings.Join(strings.Fields(g.Vendor+" "+g.Architecture+" "+g.Description), " "), "(unnamed)")
}

func gpuSpeedText(p *eventv1.Proven) string {
	if p.GetGpuMops() == 0 {
		return ""
	}
	return fmt.Sprintf(", GPU %.1f GOPS", float64(p.GpuMops)/1000)
}

func workerDescribe(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "describe KEY", Short: "Show a worker's claimed and measured capabilities and its track record", Args: cobra.ExactArgs(1),
		Example: "  shardy worker describe 9f3c",
		RunE: core.RunWithID(a, (*core.Client).ResolveWorker, func(ctx context.Context, api *core.Client, key []byte) error {
			res, err := api.GetWorker(ctx, &operatorv1.GetWorkerRequest{Key: key})
			if err != nil {
				return err
			}
			w := res.Worker
			if a.JSON {
				return a.PrintMessage(w)
			}
			claim, r := w.GetClaim(), w.GetRecord()
			return a.PrintFields("worker", core.Hex(w.Key), "state", w.State, "detail", w.Detail, "tier", w.Tier, "group", w.Group, "pool", w.Pool,
				"name", nameText(w), "tag", w.Tag,
				"claims", fmt.Sprintf("%.2f GFLOPS, %s, %d cores, %s/%s, %s", float64(claim.GetMflops())/1000,
					core.FormatBytes(claim.GetMaxAllocationBytes()), claim.GetCores(), claim.GetOs(), claim.GetArch(), claim.GetAgent())+gpuText(claim.GetGpu()),
				"proved", gflops(w.Proven)+", "+core.FormatBytes(w.Proven.GetMemoryBytes())+gpuSpeedText(w.Proven),
				"holds", fmt.Sprintf("%d tasks, %d credits", w.InFlight, w.Credits),
				"record", fmt.Sprintf("%d agreed, %d contradicted, %d rejected, %d timed out, %d dropped, %d failed",
					r.GetAgreed(), r.GetContradicted(), r.GetRejected(), r.GetTimedOut(), r.GetDropped(), r.GetFailed()),
				"seen", core.FormatTime(w.LastSeenUs))
		}),
	}
}

func workerWatch(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "watch [KEY]", Short: "Follow the events of one worker, or of all workers", Args: cobra.MaximumNArgs(1),
		Example: "  shardy worker watch 9f3c",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			req := &operatorv1.ReadEventsRequest{Follow: true}
			if len(args) == 0 {
				req.Types = []string{"Worker", "Profile", "Challenge", "Admission", "Tier", "Reliability"}
				return printEvents(ctx, a, api, req)
			}
			key, err := api.ResolveWorker(ctx, args[0])
			if err != nil {
				return err
			}
			req.Stream = fmt.Sprintf("worker-%x", key)
			return printEvents(ctx, a, api, req)
		}),
	}
}

type workerAction func(ctx context.Context, api *core.Client, key []byte, reason string) error

func workerActionCommand(a *core.App, verb, short, done string, dangerous bool, do workerAction) *cobra.Command {
	var reason string
	c := &cobra.Command{
		Use: verb + " KEY", Short: short, Args: cobra.ExactArgs(1),
		Example: "  shardy worker " + verb + " 9f3c --reason 'maintenance'",
		RunE: core.RunWithID(a, (*core.Client).ResolveWorker, func(ctx context.Context, api *core.Client, key []byte) error {
			if dangerous {
				if reason == "" {
					return core.Usagef("--reason is required")
				}
				if err := a.Confirm("%s worker %x", verb, key); err != nil {
					return err
				}
			}
			return workcmd.ReportDone(a, do(ctx, api, key, reason), core.Hex(key), done)
		}),
	}
	c.Flags().StringVar(&reason, "reason", "", "reason to record in the event log")
	return c
}
