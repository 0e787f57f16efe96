package mesh

import (
	"fmt"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/protocol"
	rcmgr "github.com/libp2p/go-libp2p/p2p/host/resource-manager"
	"github.com/libp2p/go-libp2p/p2p/protocol/identify"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	"github.com/libp2p/go-libp2p/x/rate"
)

// The stream protocols. Their handlers are in other packages, but their resource limits are set
// here.
const (
	ConsensusProtocol protocol.ID = "/shardy/consensus/2.0.0"
	BlockSyncProtocol protocol.ID = "/shardy/blocks/sync/1.0.0"
	SnapshotProtocol  protocol.ID = "/shardy/state/snapshot/1.0.0"
	kadProtocol       protocol.ID = "/shardy/kad/1.0.0"
)

// protocolLimit holds the resource limits of one protocol: the number of open streams per
// direction, in total and per peer, and the bytes that its handlers may reserve for one peer.
type protocolLimit struct {
	id             protocol.ID
	total, perPeer int
	memory         int64
}

var protocolLimits = []protocolLimit{
	// Consensus uses one long-lived stream per direction and peer. The limit allows for streams
	// left over from broken connections.
	{ConsensusProtocol, 1_024, 8, 8 * mebibyte},
	// These use one stream per request, and a joining node sends several requests at once.
	{BlockSyncProtocol, 256, 16, 64 * mebibyte},
	{SnapshotProtocol, 64, 8, 16 * mebibyte},
	{kadProtocol, 1_024, 64, 8 * mebibyte},
	// These are libp2p's own protocols.
	{identify.ID, 256, 16, 4 * mebibyte},
	{identify.IDPush, 256, 16, 4 * mebibyte},
	{ping.ID, 128, 3, mebibyte},
	{pubsub.GossipSubID_v13, 2_048, 8, 16 * mebibyte},
	{pubsub.GossipSubID_v12, 2_048, 8, 16 * mebibyte},
	{pubsub.GossipSubID_v11, 2_048, 8, 16 * mebibyte},
}

// newResources creates libp2p's resource manager, with limits on connections, on each protocol and
// on each address. A limit that is left at zero selects libp2p's default.
func newResources(c Config) (network.ResourceManager, error) {
	partial := rcmgr.PartialLimitConfig{
		Protocol:     map[protocol.ID]rcmgr.ResourceLimits{},
		ProtocolPeer: map[protocol.ID]rcmgr.ResourceLimits{},
	}
	maxConns := rcmgr.LimitVal(2*c.HighPeers + 256)
	partial.System.Conns, partial.System.ConnsInbound, partial.System.ConnsOutbound = maxConns, maxConns, maxConns
	partial.System.Streams, partial.System.StreamsInbound, partial.System.StreamsOutbound = 16*maxConns, 16*maxConns, 16*maxConns
	for _, l := range protocolLimits {
		total, perPeer := rcmgr.LimitVal(l.total), rcmgr.LimitVal(l.perPeer)
		partial.Protocol[l.id] = rcmgr.ResourceLimits{
			Streams: 2 * total, StreamsInbound: total, StreamsOutbound: total, Memory: rcmgr.LimitVal64(max(c.MaxMemory/2, l.memory)),
		}
		partial.ProtocolPeer[l.id] = rcmgr.ResourceLimits{
			Streams: 2 * perPeer, StreamsInbound: perPeer, StreamsOutbound: perPeer, Memory: rcmgr.LimitVal64(l.memory),
		}
	}
	// These limits bound the number of connections per address. Their rate is bounded by connGater
	// for inbound connections and by the redial backoff for outbound ones. libp2p's own rate limit
	// (one connection per 5 s) is disabled, because it also applies to outbound dials and several
	// operators may share an address.
	v4 := []rcmgr.ConnLimitPerSubnet{{ConnCount: 2 * c.PeersPerIP, PrefixLength: 32}}
	v6 := []rcmgr.ConnLimitPerSubnet{
		{ConnCount: 2 * c.PeersPerIP, PrefixLength: 64},
		{ConnCount: 16 * c.PeersPerIP, PrefixLength: 48},
	}
	m, err := rcmgr.NewResourceManager(rcmgr.NewFixedLimiter(partial.Build(rcmgr.DefaultLimits.Scale(c.MaxMemory, c.MaxFiles))),
		rcmgr.WithMetricsDisabled(), rcmgr.WithLimitPerSubnet(v4, v6), rcmgr.WithConnRateLimiters(&rate.Limiter{}))
	if err != nil {
		return nil, fmt.Errorf("mesh: resource limits: %w", err)
	}
	return m, nil
}
