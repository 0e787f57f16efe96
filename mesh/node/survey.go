package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/mesh/blocksync"
	"github.com/shardy-network/orchestrator/mesh/consensus"
)

// graceHeartbeats limits, in heartbeats, how long a validator waits for peers that its operator has not named.
// They may have left for good, or lie. By default it outlasts the minute for which a peer that cannot be dialled may
// itself wait before it dials again.
const graceHeartbeats = 25

// A survey holds the heights that a validator's peers have reported. A validator's own files may be an old copy, or
// missing, so it asks before it signs anything.
type survey struct {
	validators int      // the size of the validator set
	heights    []uint64 // of the other validators that have answered
	foreign    int      // the number of other validators that have another genesis
	peers      []report // all known peers; empty if it has a vote log and is not the only validator
	fresh      bool     // Config.FreshLog
	hasLog     bool     // the validator has a vote log
	late       bool     // the grace period has ended
}

type report struct {
	name       string
	configured bool
	answered   bool
	height     uint64
}

// objection returns the reason why a validator whose chain has the given height must go on waiting, or "".
func (s survey) objection(height uint64) string {
	if s.validators > 1 {
		// It needs these validators for any block, so the wait costs nothing.
		need := light.Quorum(s.validators) - 1
		if len(s.heights) < need && s.foreign > 0 {
			return fmt.Sprintf("it has another genesis than %d of the other validators. If the ledger was continued on a new chain, "+
				"restart it with the new file as --mesh-genesis", s.foreign)
		}
		if len(s.heights) < need {
			return fmt.Sprintf("%d of the other validators have answered, and it needs %d; see shardy mesh status", len(s.heights), need)
		}
		sorted := slices.Sorted(slices.Values(s.heights))
		if sorted[len(sorted)-1-light.Faults(s.validators)] > height {
			return "it is catching up with the other validators"
		}
	}
	// A validator with a vote log starts while its followers are down, as it must after every power failure. Without
	// one, it needs every answer unless the engine is going to wait for a new block of the other validators.
	needsAll := !s.hasLog && (s.validators == 1 || s.fresh)
	var awaited []string
	for _, p := range s.peers {
		open := p.height > height || !p.answered && needsAll
		if open && (p.configured || !s.late) {
			awaited = append(awaited, p.name)
		}
	}
	if len(awaited) == 0 {
		return ""
	}
	slices.Sort(awaited)
	return "it awaits peers that may have later blocks: " + strings.Join(awaited[:min(len(awaited), 4)], ", ") +
		". Remove one from --mesh-bootstrap if it is gone for good"
}

// surveyPeers asks the other validators for their heights. A sole validator asks all peers that it knows. So
// does one without a vote log, because the other validators may have been restored from backups too.
func (n *Node) surveyPeers(ctx context.Context, began time.Time) survey {
	set := n.chain.Validators().GetValidators()
	s := survey{
		validators: len(set), hasLog: consensus.HasVoteLog(n.votesDir()), fresh: n.cfg.FreshLog,
		late: time.Since(began) > graceHeartbeats*n.cfg.Heartbeat,
	}
	if len(set) > 1 {
		var ids []peer.ID
		for _, v := range set {
			if id, err := blocksync.PeerOf(v); err == nil && id != n.mesh.Host().ID() {
				ids = append(ids, id)
			}
		}
		s.heights = slices.Collect(maps.Values(n.client.Heights(ctx, ids)))
		for _, id := range ids {
			if n.client.HasOtherGenesis(id) {
				s.foreign++
			}
		}
	}
	if len(set) == 1 || !s.hasLog {
		s.peers = n.askContacts(ctx)
	}
	return s
}

// askContacts dials all known peers, and asks them for their heights.
func (n *Node) askContacts(ctx context.Context) (reports []report) {
	dial, cancel := context.WithTimeout(ctx, 2*n.cfg.Heartbeat)
	defer cancel()
	contacts := n.mesh.Contact(dial)
	var ids []peer.ID
	for _, c := range contacts {
		if n.mesh.Host().Network().Connectedness(c.ID) == network.Connected {
			ids = append(ids, c.ID)
		}
	}
	heights := n.client.Heights(ctx, ids)
	for _, c := range contacts {
		height, answered := heights[c.ID]
		reports = append(reports, report{name: c.Name, configured: c.Configured, answered: answered, height: height})
	}
	return reports
}

// joinPeers catches up. On a validator it then repeats that until a survey of its peers raises no objection.
func (n *Node) joinPeers(ctx context.Context) {
	defer n.awaiting.Store("")
	began := time.Now()
	var logged string
	n.catchUp(ctx, n.client.CatchUp)
	for n.isValidator() && n.failure.Load() == nil {
		version := n.chain.Validators().GetVersion()
		s := n.surveyPeers(ctx, began)
		objection := s.objection(n.chain.Height())
		if objection != "" && s.highest() > n.chain.Height() {
			fetch := n.client.CatchUp
			if len(s.peers) > 0 {
				fetch = n.client.CatchUpWithHighest
			}
			n.catchUp(ctx, fetch)
			objection = s.objection(n.chain.Height())
		}
		if version != n.chain.Validators().GetVersion() {
			continue
		}
		if objection == "" {
			if s.validators > 1 || len(s.peers) > 0 && s.highest() == n.chain.Height() {
				n.sync.Store(&Sync{Phase: Current})
			}
			return
		}
		n.awaiting.Store(objection)
		n.markOpened()
		if objection != logged && time.Since(began) > n.cfg.Heartbeat { // Validators that start together stay quiet.
			logged = objection
			n.log.Warn("this validator does not vote", "reason", objection)
		}
		if ctxtime.Sleep(ctx, n.cfg.Heartbeat/4) != nil {
			return
		}
	}
}

// highest returns the greatest height that a peer has reported.
func (s survey) highest() uint64 {
	height := slices.Max(append(s.heights, 0))
	for _, p := range s.peers {
		height = max(height, p.height)
	}
	return height
}
