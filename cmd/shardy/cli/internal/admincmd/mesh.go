package admincmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/phrase"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// MeshCommand returns "shardy mesh".
func MeshCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{Use: "mesh", Short: "Inspect the peer-to-peer connections to other orchestrators"}
	c.AddCommand(meshStatus(a), meshPeers(a), meshTopics(a), meshOrchestrators(a))
	return c
}

// meshView returns a RunE that fetches the orchestrator's mesh state and passes it to show.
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
		Use: "status", Short: "Show this orchestrator's mesh status", Args: cobra.NoArgs, Example: "  shardy mesh status --json",
		RunE: meshView(a, func(m *operatorv1.GetMeshResponse) error {
			if a.JSON {
				return a.PrintMessage(m)
			}
			role := "not a validator"
			if m.Validator {
				role = "validator"
			}
			return a.PrintFields("peer", m.Peer, "node", strings.TrimSpace(m.Node+" "+m.Version), "chain", fmt.Sprintf("%s, height %d, %s", m.ChainId, m.Height, role),
				"since", core.FormatTime(m.SinceUs), "listening on", strings.Join(m.Listen, ", "), "inbound", reachabilityText(m),
				"peers", fmt.Sprintf("%d connected, %d in the routing table, %d known", len(m.Peers), m.Routes, m.Known),
				"validators", fmt.Sprintf("%d in total, connected to %s", m.Validators, phrase.Count(int64(m.ValidatorsReached), "other")),
				"alive", phrase.Count(len(m.Orchestrators), "other orchestrator"),
				"refused", fmt.Sprintf("%d connections or streams, %d messages over the rate limit", m.Refused, m.Cut), "queued", phrase.Count(int64(m.Queued), "transaction"),
				"traffic", fmt.Sprintf("%s in, %s out", core.FormatBytes(m.BytesIn), core.FormatBytes(m.BytesOut)))
		}),
	}
}

func reachabilityText(m *operatorv1.GetMeshResponse) string {
	if m.ReachabilityDetail == "" {
		return m.Reachability
	}
	return m.Reachability + ": " + m.ReachabilityDetail
}

func meshPeers(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "peers", Short: "List the connected peers", Args: cobra.NoArgs, Example: "  shardy mesh peers",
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
		Use: "topics", Short: "List the gossip topics and their message counts", Args: cobra.NoArgs, Example: "  shardy mesh topics",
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
		Use: "orchestrators", Short: "List the other orchestrators that announce themselves", Args: cobra.NoArgs, Example: "  shardy mesh orchestrators",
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

// peerText abbreviates a peer ID to its end, because all peer IDs have the same prefix.
func peerText(id string) string {
	if len(id) <= 16 {
		return id
	}
	return "…" + id[len(id)-12:]
}

// truncateName escapes an untrusted name and shortens it to at most limit characters, including the
// ellipsis.
func truncateName(s string, limit int) string { return phrase.Clip(core.OneLine(s), limit) }

func latencyText(us int64) string {
	if us <= 0 {
		return ""
	}
	return (time.Duration(us) * time.Microsecond).Round(10 * time.Microsecond).String()
}
