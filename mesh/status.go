package mesh

import (
	"cmp"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
)

// Status is a snapshot of a Mesh for display. The CLI and the dashboard read its JSON encoding.
type Status struct {
	Peer          string        `json:"peer"`
	Chain         string        `json:"chain"`
	Node          string        `json:"node"`
	Version       string        `json:"version"`
	Since         time.Time     `json:"since"`
	Validator     bool          `json:"validator"` // whether this orchestrator is a validator
	Height        uint64        `json:"height"`
	Listen        []string      `json:"listen"` // multiaddrs with /p2p
	Peers         []PeerStatus  `json:"peers"`
	Topics        []TopicStatus `json:"topics"`
	Bandwidth     Bandwidth     `json:"bandwidth"`
	Orchestrators int           `json:"orchestrators"` // other live orchestrators
	Validators    int           `json:"validators"`    // size of the current validator set
	Reached       int           `json:"reached"`       // other validators that are connected
	Routes        int           `json:"routes"`        // peers in the Kademlia table
	Book          int           `json:"book"`          // peers in the peer store
	Refused       int64         `json:"refused"`       // connections, dials and streams refused by the gater
	Cut           int64         `json:"cut"`           // gossip messages dropped by the per-peer rate limit
	Queued        int           `json:"queued"`        // transactions waiting to be sent

	Reachability       Reachability `json:"reachability"`
	ReachabilityDetail string       `json:"reachability_detail"` // the cause and the remedy; empty if Reachable
}

// PeerStatus describes one connected peer.
type PeerStatus struct {
	Peer      string        `json:"peer"`
	Node      string        `json:"node"` // self-reported name
	Validator bool          `json:"validator"`
	Addresses []string      `json:"addresses"` // remote addresses of its connections
	Direction string        `json:"direction"` // "inbound" or "outbound", for the oldest connection
	Since     time.Time     `json:"since"`
	Latency   time.Duration `json:"latency_ns"` // 0 if not yet measured
	Score     float64       `json:"score"`
	Height    uint64        `json:"height"` // self-reported
	Agent     string        `json:"agent"`
	Protocols []string      `json:"protocols"`
	In        int64         `json:"in_bytes"`
	Out       int64         `json:"out_bytes"`
}

// TopicStatus describes one topic and counts its messages since the Mesh started.
type TopicStatus struct {
	Name  string `json:"name"`
	Peers int    `json:"peers"` // connected peers that subscribe to the topic
	Counts
}

// Bandwidth holds traffic totals in bytes and rates in bytes per second.
type Bandwidth struct {
	In      int64   `json:"in"`
	Out     int64   `json:"out"`
	InRate  float64 `json:"in_rate"`
	OutRate float64 `json:"out_rate"`
}

// Status returns a snapshot of the mesh's state.
func (m *Mesh) Status() Status {
	s := Status{
		Peer: m.PeerID(), Chain: m.cfg.Chain, Node: m.cfg.Node, Version: m.cfg.Version, Since: m.started,
		Validator: m.validators.has(m.self), Height: m.cfg.Ports.Height(), Listen: m.Bootstrap().Addresses,
		Peers: []PeerStatus{}, Topics: []TopicStatus{}, Orchestrators: len(m.Orchestrators()),
		Book: m.store.size(), Refused: m.gater.refused.Load(), Cut: m.gossip.limits.dropped.Load(), Queued: len(m.outgoing),
	}
	s.Reachability, s.ReachabilityDetail = m.reachFacts().decide()
	for _, id := range m.validators.all() {
		s.Validators++
		if m.connected(id) {
			s.Reached++
		}
	}
	if m.routes != nil {
		s.Routes = m.routes.RoutingTable().Size()
	}
	total := m.bandwidth.GetBandwidthTotals()
	s.Bandwidth = Bandwidth{In: total.TotalIn, Out: total.TotalOut, InRate: total.RateIn, OutRate: total.RateOut}
	for _, id := range m.host.Network().Peers() {
		if p, ok := m.peerStatus(id); ok {
			s.Peers = append(s.Peers, p)
		}
	}
	slices.SortFunc(s.Peers, func(a, b PeerStatus) int { return cmp.Compare(a.Peer, b.Peer) })
	for _, name := range []string{PresenceTopic, TransactionsTopic, AnnounceTopic} {
		if t, ok := m.gossip.topics[name]; ok {
			s.Topics = append(s.Topics, TopicStatus{Name: name, Peers: len(t.ListPeers()), Counts: m.gossip.traffic.counts(name)})
		}
	}
	return s
}

func (m *Mesh) peerStatus(id peer.ID) (PeerStatus, bool) {
	conns := m.host.Network().ConnsToPeer(id)
	if len(conns) == 0 {
		return PeerStatus{}, false // The peer has disconnected in the meantime.
	}
	oldest := slices.MinFunc(conns, func(a, b network.Conn) int { return a.Stat().Opened.Compare(b.Stat().Opened) })
	p := PeerStatus{
		Peer: id.String(), Validator: m.validators.has(id), Score: m.gossip.score(id), Since: oldest.Stat().Opened,
		Latency: m.host.Peerstore().LatencyEWMA(id), Direction: "outbound",
	}
	if oldest.Stat().Direction == network.DirInbound {
		p.Direction = "inbound"
	}
	for _, c := range conns {
		p.Addresses = append(p.Addresses, c.RemoteMultiaddr().String())
	}
	if o, ok := m.presences.find(id); ok {
		p.Node, p.Height = o.Node, o.Height
	}
	if agent, err := m.host.Peerstore().Get(id, "AgentVersion"); err == nil {
		p.Agent = displayText(agent)
	}
	if list, err := m.host.Peerstore().GetProtocols(id); err == nil {
		for _, name := range list {
			p.Protocols = append(p.Protocols, displayText(string(name)))
		}
		slices.Sort(p.Protocols)
	}
	b := m.bandwidth.GetBandwidthForPeer(id)
	p.In, p.Out = b.TotalIn, b.TotalOut
	return p, true
}

// displayText returns text supplied by a peer if it is safe to display, and "?" otherwise.
func displayText(text any) string {
	s, ok := text.(string)
	if !ok || !printable(s, 4*maxName) {
		return "?"
	}
	return s
}
