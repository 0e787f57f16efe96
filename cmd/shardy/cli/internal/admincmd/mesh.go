package admincmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func MeshCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{Use: "mesh", Short: "See which other orchestrators this one is connected with"}
	c.AddCommand(meshStatus(a), meshPeers(a), meshTopics(a), meshOrchestrators(a))
	return c
}

// meshView makes a command that shows a part of what the mesh says of itself.
func meshView(a *core.App, show func(*operatorv1.GetMeshResponse) error) func(*cobra.Command, []string) error {
	return a.RunE(func(ctx context.Context, _ []string) error {
		api, err := a.Dial()
		if err != nil {
			return err
		}
		m, err := api.GetMesh(ctx, &operatorv1.GetMeshRequest{})
		if err != nil {
			return err
		}
		return show(m)
	})
}

func meshStatus(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Say how this orchestrator's side of the mesh stands", Args: cobra.NoArgs, Example: "  shardy mesh status --json",
		RunE: meshView(a, func(m *operatorv1.GetMeshResponse) error {
			if a.JSON {
				return a.PrintMessage(m)
			}
			role := "no validator"
			if m.Validator {
				role = "validator"
			}
			return a.PrintFields("peer", m.Peer, "node", strings.TrimSpace(m.Node+" "+m.Version), "chain", fmt.Sprintf("%s, height %d, %s", m.ChainId, m.Height, role),
				"since", core.FormatTime(m.SinceUs), "listens", strings.Join(m.Listen, "\n\t"),
				"peers", fmt.Sprintf("%d connected, %d in the table of routes, %d known", len(m.Peers), m.Routes, m.Known),
				"validators", fmt.Sprintf("%d, of the others %d connected", m.Validators, m.ValidatorsReached), "alive", fmt.Sprintf("%d other orchestrators", len(m.Orchestrators)),
				"refused", fmt.Sprintf("%d at the gate, %d messages beyond an allowance", m.Refused, m.Cut), "queued", fmt.Sprintf("%d transactions", m.Queued),
				"traffic", fmt.Sprintf("%s in, %s out", core.FormatBytes(m.BytesIn), core.FormatBytes(m.BytesOut)))
		}),
	}
}

func meshPeers(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "peers", Short: "List the peers that are connected", Args: cobra.NoArgs, Example: "  shardy mesh peers",
		RunE: meshView(a, func(m *operatorv1.GetMeshResponse) error {
			return core.PrintList(a, "peers", m.Peers, "", "PEER NODE VOTES HEIGHT DIRECTION LATENCY SCORE IN OUT", func(p *operatorv1.MeshPeer) []any {
				return []any{
					peerText(p.Peer), truncateName(p.Node, 12), textIf(p.Validator, "yes"), p.Height, p.Direction, latencyText(p.LatencyUs), fmt.Sprintf("%.1f", p.Score),
					core.FormatBytes(p.BytesIn), core.FormatBytes(p.BytesOut),
				}
			})
		}),
	}
}

func meshTopics(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "topics", Short: "List the topics of gossip and what became of their messages", Args: cobra.NoArgs, Example: "  shardy mesh topics",
		RunE: meshView(a, func(m *operatorv1.GetMeshResponse) error {
			return core.PrintList(a, "topics", m.Topics, "", "TOPIC PEERS ACCEPTED PUBLISHED BYTES AGAIN REJECTED IGNORED LOST", func(t *operatorv1.MeshTopic) []any {
				return []any{
					t.Name, t.Peers, t.Accepted, t.Published, core.FormatBytes(t.Bytes), t.Duplicates, t.Rejected, t.Ignored,
					t.Throttled + t.Overflowed + t.NotSent,
				}
			})
		}),
	}
}

func meshOrchestrators(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "orchestrators", Short: "List the other orchestrators that say they live", Args: cobra.NoArgs, Example: "  shardy mesh orchestrators",
		RunE: meshView(a, func(m *operatorv1.GetMeshResponse) error {
			return core.PrintList(a, "orchestrators", m.Orchestrators, "", "KEY NODE VERSION VOTES HEIGHT IDLE CREDITS SEEN", func(o *operatorv1.MeshOrchestrator) []any {
				return []any{
					core.ShortID(o.Key), truncateName(o.Node, 12), truncateName(o.Version, 8), textIf(o.Validator, "yes"), o.Height, strings.Trim(fmt.Sprint(o.Idle), "[]"), o.FreeCredits,
					core.FormatTime(o.SeenUs),
				}
			})
		}),
	}
}

// peerText is the end of a peer id: all begin alike.
func peerText(id string) string {
	if len(id) <= 16 {
		return id
	}
	return "…" + id[len(id)-12:]
}

// clip keeps the names that strangers give themselves short and harmless.
func truncateName(s string, limit int) string {
	r := []rune(core.OneLine(s))
	if len(r) > limit {
		return string(r[:limit-1]) + "…"
	}
	return string(r)
}

func latencyText(us int64) string {
	if us <= 0 {
		return ""
	}
	return (time.Duration(us) * time.Microsecond).Round(10 * time.Microsecond).String()
}
