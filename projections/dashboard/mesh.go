package dashboard

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events/phrase"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// meshPages serves the status of the peer-to-peer network.
type meshPages struct {
	source Mesh // nil if there is no mesh
}

func (pg *meshPages) routes() routeSet {
	return routeSet{
		pages: []page{
			{name: "mesh", route: "/mesh", title: "Mesh", nav: "mesh", audience: staffOnly, every: 2 * time.Second, view: pg.show},
		},
	}
}

type meshView struct {
	Summary       richText
	Tone          tone
	Statistics    []statistic
	Properties    []property
	Peers         table
	More          string // note on the number of peers not shown
	Topics        table
	Orchestrators table
	Listen        []string
}

// Display limits of the mesh page.
const (
	maxPeers         = 200
	maxOrchestrators = 200
	maxTopics        = 32
	maxListen        = 16
)

func (pg *meshPages) show(ctx context.Context, q *pageRequest) (any, error) {
	if pg.source == nil {
		return nil, errNoMesh
	}
	m, err := pg.source.GetMesh(ctx, &operatorv1.GetMeshRequest{})
	if err != nil {
		return nil, err
	}
	v := &meshView{
		Properties: meshProperties(m, q.Now), Peers: peerTable(m), Topics: topicTable(m), Orchestrators: orchestratorTable(m),
		Statistics: []statistic{
			{Name: "Peers", Value: formatCount(len(m.GetPeers())), Href: "#peers"},
			{Name: "Orchestrators", Value: formatCount(len(m.GetOrchestrators())), Href: "#orchestrators"},
			{Name: "Received", Value: formatBytes(m.GetBytesIn()), Href: "#topics"},
			{Name: "Sent", Value: formatBytes(m.GetBytesOut()), Href: "#topics"},
		},
	}
	if n := len(m.GetPeers()); n > maxPeers {
		v.More = formatCount(n-maxPeers) + " more peers are not shown."
	}
	for _, a := range m.GetListen()[:min(len(m.GetListen()), maxListen)] {
		v.Listen = append(v.Listen, phrase.Clip(sanitize(a), 300))
	}
	v.Summary, v.Tone = meshSummary(m)
	return v, nil
}

// meshSummary describes in one sentence how many of the other validators are connected.
func meshSummary(m *operatorv1.GetMeshResponse) (richText, tone) {
	others := m.GetValidators()
	if m.GetValidator() && others > 0 {
		others--
	}
	peers := phrase.Count(len(m.GetPeers()), "peer")
	switch {
	case len(m.GetPeers()) == 0 && others == 0:
		return richText{textf("No peers are connected. None are needed, because this is the only validator.")}, toneVerified
	case len(m.GetPeers()) == 0:
		return richText{textf("No peers are connected. Pass the address of another orchestrator with --mesh-bootstrap.")}, toneDead
	case m.GetReachability() == "unreachable":
		return richText{textf("%s connected, but %s.", peers, phrase.Clip(sanitize(m.GetReachabilityDetail()), 400))}, toneMismatch
	case others == 0:
		return richText{textf("%s connected.", peers)}, toneVerified
	case m.GetValidatorsReached() < others:
		return richText{textf("%s connected, including %d of the %d other validators.", peers, m.GetValidatorsReached(), others)}, toneMismatch
	}
	return richText{textf("%s connected, including all %d other validators.", peers, others)}, toneVerified
}

func meshProperties(m *operatorv1.GetMeshResponse, now time.Time) []property {
	part := "observer"
	if m.GetValidator() {
		part = "validator"
	}
	up := emptyCell()
	if m.GetSinceUs() > 0 {
		up = durationCell(now.Sub(time.UnixMicro(m.GetSinceUs())).Truncate(time.Second))
	}
	return []property{
		{"Peer ID", idCell(m.GetPeer(), "")},
		{"Chain", textCell(m.GetChainId()).withDetail(part)},
		{"Height", countCell(m.GetHeight())},
		{"Uptime", up},
		{"Inbound connections", textCell(m.GetReachability()).withDetail(m.GetReachabilityDetail())},
		{"Peers in the peer store", countCell(m.GetKnown())},
		{"Routes", countCell(m.GetRoutes()).withDetail("in the Kademlia table")},
		{"Rejected by the connection filter", countCell(m.GetRefused()).withDetail("connections, dials and streams")},
		{"Rate-limited", countCell(m.GetCut()).withDetail("messages over a peer's limit")},
		{"Waiting to be sent", countCell(m.GetQueued()).withDetail("transactions")},
	}
}

func peerTable(m *operatorv1.GetMeshResponse) table {
	t := table{
		Caption: "Peers", Compact: true, Columns: columns("Peer", "Direction~", "Latency#", "Score#", "Height#", "In#~", "Out#~", "Connected~"),
		Empty: emptyState{Title: "No peers", Text: "This orchestrator is not connected to any other. Give it the address of one:", Command: "shardy serve --mesh --mesh-bootstrap http://other-host:7420"},
	}
	peers := slices.Clone(m.GetPeers())
	slices.SortFunc(peers, func(a, b *operatorv1.MeshPeer) int {
		return cmp.Or(-compareBool(a.GetValidator(), b.GetValidator()), cmp.Compare(a.GetNode(), b.GetNode()), cmp.Compare(a.GetPeer(), b.GetPeer()))
	})
	for _, p := range peers[:min(len(peers), maxPeers)] {
		latency := cell{Text: "–", Title: "Not measured yet"}
		if p.GetLatencyUs() > 0 {
			latency = durationCell(time.Duration(p.GetLatencyUs()) * time.Microsecond)
		}
		height := countCell(p.GetHeight())
		if behind := m.GetHeight() - min(m.GetHeight(), p.GetHeight()); behind > 0 {
			height = height.withDetail(formatCount(behind) + " behind")
		}
		t.add(domID(p.GetPeer()), peerName(p), textCell(p.GetDirection()).withDetail(first(p.GetAddresses())), latency, scoreCell(p.GetScore()), height,
			bytesCell(p.GetBytesIn()), bytesCell(p.GetBytesOut()), microsCell(p.GetSinceUs()))
	}
	return t
}

// domID turns an untrusted string into an HTML element ID by keeping only its ASCII letters and
// digits.
func domID(s string) string {
	return strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' {
			return r
		}
		return -1
	}, phrase.Clip(s, 80))
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

func first(all []string) string {
	if len(all) == 0 {
		return ""
	}
	return all[0]
}

// shortPeer abbreviates a peer ID to its end, because all peer IDs share a prefix.
func shortPeer(id string) string {
	if id = sanitize(id); len(id) > 10 && domID(id) == id {
		return "…" + id[len(id)-8:]
	}
	return phrase.Clip(id, 14)
}

// peerName displays a peer's self-reported name, its role and its ID.
func peerName(p *operatorv1.MeshPeer) cell {
	c := idCell(p.GetPeer(), "")
	c.Text = shortPeer(p.GetPeer())
	part := "observer"
	if p.GetValidator() {
		part = "validator"
	}
	if p.GetNode() != "" {
		id := c.Text
		c = textCell(p.GetNode())
		c.Title = phrase.Clip(sanitize(p.GetPeer()), 256)
		return c.withDetail(part + " · " + id)
	}
	return c.withDetail(part)
}

func scoreCell(score float64) cell {
	c := cell{Text: strconv.FormatFloat(score, 'f', 1, 64), Title: "Gossip score. The further it falls below zero, the less gossip is exchanged with the peer."}
	if score < 0 {
		c.Text = "−" + strconv.FormatFloat(-score, 'f', 1, 64)
	}
	return c
}

func topicTable(m *operatorv1.GetMeshResponse) table {
	t := table{
		Caption: "Topics", Compact: true, Columns: columns("Topic", "Peers#~", "Accepted#", "Published#~", "Bytes#~", "Duplicates#~", "Rejected#", "Ignored#~", "Dropped#~"),
		Empty: emptyState{Title: "No topics", Text: "This orchestrator has joined no gossip topic."},
	}
	for i, x := range m.GetTopics()[:min(len(m.GetTopics()), maxTopics)] {
		held := x.GetThrottled() + x.GetOverflowed() + x.GetNotSent()
		back := faintZeroCell(held)
		if held > 0 {
			back.Title = formatCount(x.GetThrottled()) + " throttled, " + formatCount(x.GetOverflowed()) + " overflowed, " + formatCount(x.GetNotSent()) + " not sent"
		}
		t.add("topic-"+strconv.Itoa(i), textCell(x.GetName()), countCell(x.GetPeers()), countCell(x.GetAccepted()), countCell(x.GetPublished()), bytesCell(x.GetBytes()),
			faintZeroCell(x.GetDuplicates()), faintZeroCell(x.GetRejected()), faintZeroCell(x.GetIgnored()), back)
	}
	return t
}

// reportedCountCell displays a count that another orchestrator reports about itself. Implausibly
// large values are capped.
func reportedCountCell(n uint32) cell {
	if limit := uint32(99_999); n > limit {
		return cell{Text: formatCount(limit) + "+", Title: formatCount(n)}
	}
	return countCell(n)
}

func orchestratorTable(m *operatorv1.GetMeshResponse) table {
	t := table{
		Caption: "Orchestrators", Compact: true, Columns: columns("Orchestrator", "Height#~", "Idle workers, tier 1#", "Tier 2#", "Tier 3#", "Free credits#~", "Version~", "Last seen~"),
		Empty: emptyState{Title: "No other orchestrator has announced itself", Text: "Each orchestrator in a mesh announces its spare worker capacity every few seconds."},
	}
	all := m.GetOrchestrators()
	for _, o := range all[:min(len(all), maxOrchestrators)] {
		name := hexCell(o.GetKey(), "")
		if len(o.GetKey()) == 32 {
			name.Href = linkAccount(o.GetKey())
		}
		part := "observer"
		if o.GetValidator() {
			part = "validator"
		}
		if o.GetNode() != "" {
			short := name.Text
			name.Text, name.Mono = phrase.Clip(sanitize(o.GetNode()), 60), false
			part += " · " + short
		}
		idle := [3]cell{emptyCell(), emptyCell(), emptyCell()}
		for i := range idle {
			if i < len(o.GetIdle()) {
				idle[i] = reportedCountCell(o.Idle[i])
			}
		}
		t.add(domID(o.GetPeer()), name.withDetail(part), countCell(o.GetHeight()), idle[0], idle[1], idle[2], countCell(o.GetFreeCredits()), textCell(o.GetVersion()), microsCell(o.GetSeenUs()))
	}
	return t
}
