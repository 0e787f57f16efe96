package server

import (
	"strings"

	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/host/membership"
)

// This file connects the membership list of a cluster with the host and the worker gateway of one process.

// MembershipChange is a change of the cluster's membership list, as the process Me observed it.
type MembershipChange struct {
	Before, Now cluster.State
	Me          cluster.Run
	Peers       map[string]membership.Peer // heartbeat status of the other processes, by node name
}

// View returns the owner of each of the given number of shards after the change, together with the
// previous owner of each shard that moved, if that process can still hand it over.
func (c MembershipChange) View(shards int) host.View {
	v := host.View{Owners: make([]string, shards), Before: make([]string, shards), Rules: c.Now.Rules()}
	for _, m := range c.Now.Members {
		if m.Run != c.Me {
			v.Members = append(v.Members, m.Seat.GetPeerId())
		}
	}
	for i := range shards {
		owner, _ := c.Now.Place(i)
		v.Owners[i] = owner.Seat.GetPeerId()
		if old, had := c.Before.Place(i); had && old.Run != owner.Run && (c.Now.Has(old.Run) || c.Left(old)) {
			v.Before[i] = old.Seat.GetPeerId()
		}
	}
	return v
}

// Left reports whether m is another process that is no longer a member but still sends heartbeats,
// and so can still hand over its shards.
func (c MembershipChange) Left(m cluster.Member) bool {
	peer := c.Peers[m.Node]
	return !c.Now.Has(m.Run) && m.Run != c.Me && peer.Heard && peer.Address == m.Seat.GetPeerId()
}

// GatewayURLs lists the WebSocket URLs at which the other members accept workers.
func GatewayURLs(s cluster.State, me cluster.Run) (urls []string) {
	for _, m := range s.Members {
		if url := gatewayURL(m); url != "" && m.Run != me {
			urls = append(urls, url)
		}
	}
	return urls
}

// gatewayURL returns a member's gateway address, or "" if the member has announced no API.
func gatewayURL(m cluster.Member) string {
	rest, ok := strings.CutPrefix(m.Seat.GetApiUrl(), "http")
	if !ok {
		return ""
	}
	return "ws" + strings.TrimSuffix(rest, "/") + "/ws/worker"
}
