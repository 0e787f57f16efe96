package orchestrator

import (
	"github.com/shardy-network/orchestrator/mesh"
	"github.com/shardy-network/orchestrator/mesh/consensus"
	"github.com/shardy-network/orchestrator/projections/metrics"
)

// meshMetrics returns the metrics of the ledger and the mesh.
func (l *sharedLedger) meshMetrics() []metrics.Figure {
	if l.node == nil {
		return nil
	}
	n := l.node.Status()
	m := l.node.Mesh().Status()
	all := []metrics.Figure{
		gauge("ledger_height", "Height of the last block.", float64(n.Height)),
		gauge("ledger_height_heard", "Height of the highest block known to exist.", float64(n.Heard)),
		gauge("ledger_validators", "Number of validators for the next block.", float64(n.Validators)),
		gauge("ledger_votes", "1 while this orchestrator votes on blocks.", boolValue(n.Role == consensus.Validator)),
		gauge("ledger_failed", "1 if consensus has failed permanently on this orchestrator.", boolValue(n.Failure != nil)),
		gauge("ledger_pending", "Transactions accepted by this orchestrator that are not in a block yet.",
			float64(n.Pending)),
		gauge("ledger_pending_age_seconds", "Age of the oldest pending transaction that a block could execute, or 0.",
			n.PendingAge.Seconds()),
		gauge("ledger_accusations", "Cases of validator equivocation that are being reported to the ledger.",
			float64(n.Accusing)),
		counter("ledger_restarts", "Times the consensus engine was restarted.", float64(n.Restarts)),
		counter("ledger_messages_dropped", "Validator messages dropped because a queue was full.", float64(n.Dropped)),
		gauge("mesh_peers", "Connected peers.", float64(len(m.Peers))),
		gauge("mesh_orchestrators", "Other orchestrators that have recently announced themselves.", float64(m.Orchestrators)),
		gauge("mesh_validators_reached", "Other validators that are connected.", float64(m.Reached)),
		gauge("mesh_unreachable",
			"1 while no peer has connected to this orchestrator and its advertised addresses cannot work for them.",
			boolValue(m.Reachability == mesh.Unreachable)),
		counter("mesh_refused", "Connections, dials and streams that were refused.", float64(m.Refused)),
		counter("mesh_gossip_cut", "Gossip messages dropped because their sender exceeded its rate limit.", float64(m.Cut)),
		counter("mesh_bytes_in", "Bytes received from peers.", float64(m.Bandwidth.In)),
		counter("mesh_bytes_out", "Bytes sent to peers.", float64(m.Bandwidth.Out)),
	}
	for _, t := range m.Topics {
		all = append(all,
			metrics.Figure{
				Name:    "mesh_messages_in_total",
				Help:    "Gossip messages accepted.",
				Counter: true,
				Label:   "topic",
				Of:      t.Name,
				Value:   float64(t.In),
			},
			metrics.Figure{
				Name:    "mesh_messages_rejected_total",
				Help:    "Gossip messages rejected as provably invalid.",
				Counter: true,
				Label:   "topic",
				Of:      t.Name,
				Value:   float64(t.Rejected),
			})
	}
	return append(all, l.settlementMetrics()...)
}

// settlementMetrics returns the metrics of settlement.
func (l *sharedLedger) settlementMetrics() []metrics.Figure {
	if l.settlement == nil {
		return nil
	}
	s := l.settlement.Status()
	return []metrics.Figure{
		gauge("settlement_lag_seconds", "Age of the most recent event at the time settlement processed it.", s.Lag.Seconds()),
		gauge("settlement_waiting", "Payments and slashes that are not in a transaction yet.", float64(s.Waiting)),
		gauge("settlement_sent", "Settlement transactions that were sent but are not in a block yet.", float64(s.Sent)),
		gauge("settlement_doubts", "Slashes waiting for the referee's confirmation.", float64(s.Doubts)),
		gauge("settlement_held", "Payments that are held for pipelines with a bound.", float64(s.Held)),
		gauge("settlement_poor", "1 while the orchestrator's balance is too low for the next payment.",
			boolValue(s.Poor != nil)),
		gauge("settlement_stale",
			"1 while settlement, started with empty state, waits for a new block before it processes older events.",
			boolValue(s.Stale)),
		gauge("settlement_failed", "1 if settlement has stopped permanently.", boolValue(s.Failed != nil)),
		gauge("settlement_anchored_events",
			"Number of log events covered by the latest checkpoint anchored on the ledger.", float64(s.Anchored)),
		counter("settlement_paid", "Jobs paid.", float64(s.Paid)),
		counter("settlement_forfeited",
			"Results in pipelines with a bound that were not paid because their workers were caught or banned.",
			float64(s.Forfeited)),
		counter("settlement_refused", "Payments and slashes that the ledger rejected permanently.", float64(s.Refused)),
		counter("settlement_unpaid", "Verified jobs left unpaid because they had too few attested results.",
			float64(s.Unpaid)),
	}
}
