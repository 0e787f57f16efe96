package admincmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// clusterView returns a RunE that fetches the cluster's state from one member and passes it to
// show.
func clusterView(a *core.App, show func(*operatorv1.GetClusterResponse) error) func(*cobra.Command, []string) error {
	return a.RunE(func(ctx context.Context, _ []string) error {
		api, err := a.Dial()
		if err != nil {
			return err
		}
		c, err := api.GetCluster(ctx, &operatorv1.GetClusterRequest{})
		if err != nil {
			return err
		}
		return show(c)
	})
}

func clusterStatus(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the members of the cluster and their share of the work", Args: cobra.NoArgs, Example: "  shardy cluster status --json",
		RunE: clusterView(a, func(c *operatorv1.GetClusterResponse) error {
			if a.JSON {
				return a.PrintMessage(c)
			}
			err := a.PrintTable("NODE SINCE SHARDS WORKERS LEDGER STATE URL", func(row func(...any)) {
				for _, m := range c.Members {
					row(m.Node, core.FormatTime(m.SinceUs), m.Shards, workerCountText(m), textIf(m.Ledger, "yes"), memberState(m), m.Url)
				}
			})
			if err != nil {
				return err
			}
			reporter := c.Node
			if !c.Member {
				reporter += ", which is currently not a member"
			}
			if slices.ContainsFunc(c.Members, func(m *operatorv1.ClusterMember) bool { return m.Node == c.Node && m.LogUnavailableMs > 0 }) {
				reporter += "; it cannot reach the log, so this list may be out of date"
			}
			n := c.GetCounters()
			pairs := []any{
				"reported by", reporter, "counted since", core.FormatTime(n.GetSinceUs()),
				"taken over", fmt.Sprintf("%d shards from unresponsive members", n.GetTakeovers()),
				"handed over", fmt.Sprintf("%d shards", n.GetMoved()),
				"late writes", fmt.Sprintf("%d refused", n.GetLateWritesRefused()),
			}
			if free := countUnowned(c.Shards); free > 0 {
				pairs = append(pairs, "waiting", fmt.Sprintf("%d shards without an owner", free))
			}
			if len(c.Moves) > 0 {
				pairs = append(pairs, "last move", moveText(c.Moves[0]))
			}
			return a.PrintFields(pairs...)
		}),
	}
}

// workerCountText returns the number of workers of a member. If the number is unknown, it returns
// "yes" for a member that has workers and "" otherwise.
func workerCountText(m *operatorv1.ClusterMember) string {
	if m.Workers != nil {
		return fmt.Sprint(*m.Workers)
	}
	return textIf(m.Works, "yes")
}

func memberState(m *operatorv1.ClusterMember) string {
	var all []string
	if m.Doubted {
		all = append(all, strings.TrimSpace("doubted "+textIf(m.DoubtedBy != "", "by "+m.DoubtedBy)))
	}
	if !m.Heard {
		all = append(all, "not heard")
	}
	if m.LogUnavailableMs > 0 {
		all = append(all, fmt.Sprintf("cannot reach the log for %d s", (m.LogUnavailableMs+999)/1000))
	}
	if m.Draining {
		all = append(all, "draining")
	}
	if m.Lean {
		all = append(all, "lean")
	}
	if len(all) == 0 {
		return "fine"
	}
	return strings.Join(all, ", ")
}

func countUnowned(shards []*operatorv1.ClusterShard) (n int) {
	for _, s := range shards {
		if s.Owner == "" {
			n++
		}
	}
	return n
}

func moveText(m *operatorv1.ClusterMove) string {
	from := ""
	if m.From != "" {
		from = " from " + m.From
	}
	return fmt.Sprintf("shard %d%s to %s (%s) at %s", m.Shard, from, m.To, core.EnumName(m.Reason), core.FormatTime(m.AtUs))
}

func clusterShards(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "shards", Short: "List the shards and their owners", Args: cobra.NoArgs, Example: "  shardy cluster shards",
		RunE: clusterView(a, func(c *operatorv1.GetClusterResponse) error {
			return core.PrintList(a, "shards", c.Shards, "", "SHARD OWNER EPOCH ENTITIES MOVES", func(s *operatorv1.ClusterShard) []any {
				entities := ""
				if s.Entities != nil {
					entities = fmt.Sprint(*s.Entities)
				}
				return []any{s.Number, s.Owner, s.Epoch, entities, textIf(s.Next != "", "to "+s.Next)}
			})
		}),
	}
}

func clusterDrain(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "drain NODE", Short: "Move a member's shards and workers to the other members", Args: cobra.ExactArgs(1),
		Long:    "Ask a member to hand over its shards and workers and to leave the cluster until it is restarted. The command returns\n" + "as soon as the member has accepted; use \"shardy cluster status\" to follow the handover. You do not need to drain a\n" + "member before stopping it, because it hands over during a graceful shutdown.",
		Example: "  shardy cluster drain bert",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			res, err := api.DrainNode(ctx, &operatorv1.DrainNodeRequest{Node: args[0]})
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(map[string]any{"id": args[0], "done": "draining", "shards": res.Shards, "workers": res.Workers})
			}
			a.Logf("%s: draining: %d shards and %d workers are moving to other members", args[0], res.Shards, res.Workers)
			return nil
		}),
	}
}

// NodeNames returns the names of the cluster's members for shell completion, or nil on any error.
func NodeNames(ctx context.Context, a *core.App) (names []string) {
	api, err := a.Dial()
	if err != nil {
		return nil
	}
	c, err := api.GetCluster(ctx, &operatorv1.GetClusterRequest{})
	if err != nil {
		return nil
	}
	for _, m := range c.Members {
		names = append(names, m.Node)
	}
	return names
}
