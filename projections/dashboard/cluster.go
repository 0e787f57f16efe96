package dashboard

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events/phrase"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// clusterPages serves the status of the cluster.
type clusterPages struct {
	source Cluster // nil if there is no cluster
}

func (pg *clusterPages) routes() routeSet {
	return routeSet{
		pages: []page{
			{name: "cluster", route: "/cluster", title: "Cluster", nav: "cluster", audience: staffOnly, every: time.Second, view: pg.show},
		},
	}
}

// Cluster supplies the data of the cluster page. Its method is that of the API's ClusterService.
type Cluster interface {
	GetCluster(context.Context, *operatorv1.GetClusterRequest) (*operatorv1.GetClusterResponse, error)
}

// errNoCluster is returned by the cluster page if Deps.Cluster is nil.
var errNoCluster = errors.New("this orchestrator runs without --cluster")

type clusterView struct {
	Summary    richText
	Tone       tone
	Statistics []statistic
	Members    table
	Shards     shardStrip
	Moves      table
}

// Display limits of the cluster page.
const (
	maxMembers    = 64
	maxShards     = 256
	maxMoveGroups = 20
	ownerColours  = 8 // must match app.css; colours repeat if there are more owners
)

func (pg *clusterPages) show(ctx context.Context, _ *pageRequest) (any, error) {
	if pg.source == nil {
		return nil, errNoCluster
	}
	c, err := pg.source.GetCluster(ctx, &operatorv1.GetClusterRequest{})
	if err != nil {
		return nil, err
	}
	n := c.GetCounters()
	v := &clusterView{Members: memberTable(c), Shards: newShardStrip(c), Moves: moveTable(c.GetMoves()), Statistics: []statistic{
		{Name: "Processes", Value: formatCount(len(c.GetMembers())), Href: "#members"},
		{Name: "Shards taken over", Value: formatCount(n.GetTakeovers()), Href: "#moves"},
		{Name: "Shards handed over", Value: formatCount(n.GetMoved()), Href: "#moves"},
		{Name: "Late writes rejected", Value: formatCount(n.GetLateWritesRefused()), Href: "#members"},
	}}
	v.Summary, v.Tone = clusterSummary(c, v.Shards.free)
	return v, nil
}

// clusterSummary describes the health of the cluster in one sentence. free is the number of
// unassigned shards.
func clusterSummary(c *operatorv1.GetClusterResponse, free int) (richText, tone) {
	var doubted, withoutLog []string
	for _, m := range c.GetMembers() {
		if m.GetDoubted() {
			doubted = append(doubted, phrase.Clip(sanitize(m.GetNode()), 40))
		}
		if m.GetLogUnavailableMs() > 0 {
			withoutLog = append(withoutLog, phrase.Clip(sanitize(m.GetNode()), 40))
		}
	}
	all := strconv.Itoa(len(c.GetMembers())) + " processes"
	if len(c.GetMembers()) == 1 {
		all = "1 process"
	}
	switch {
	case !c.GetMember():
		return richText{textf("This process is not a member of the cluster at the moment and is doing no work.")}, toneDead
	case len(withoutLog) > 0:
		return richText{textf("%s: %s cannot reach the event log.", all, strings.Join(withoutLog[:min(len(withoutLog), 3)], ", "))}, toneDead
	case len(doubted) > 0:
		return richText{textf("%s: %s is not responding, and other members are about to take over its shards.", all, strings.Join(doubted[:min(len(doubted), 3)], ", "))}, toneMismatch
	case free > 0:
		return richText{textf("%s; unassigned: %s. Work on a shard waits until the shard has an owner.", all, phrase.Count(free, "shard"))}, toneMismatch
	case len(c.GetMembers()) == 1:
		return richText{textf("One process owns all shards, so no other can take over if it fails.")}, toneMismatch
	}
	return richText{textf("%s share the work, and all are responding.", all)}, toneVerified
}

func memberTable(c *operatorv1.GetClusterResponse) table {
	t := table{
		Caption: "Processes", Compact: true, Columns: columns("Process", "State", "Shards#", "Workers#", "Joined~", "API~"),
		Empty: emptyState{Title: "No processes", Text: "No process has joined yet. Copy the cluster file to the other machines and start them:", Command: "shardy serve --cluster cluster.json --node bert"},
	}
	for _, m := range c.GetMembers()[:min(len(c.GetMembers()), maxMembers)] {
		var parts []string
		if m.GetNode() == c.GetNode() {
			parts = append(parts, "serves this page")
		}
		if m.GetLedger() {
			parts = append(parts, "runs the ledger")
		}
		workers := emptyCell()
		switch {
		case m.Workers != nil:
			workers = countCell(m.GetWorkers())
		case m.GetWorks():
			workers = cell{Text: "some", Title: "The number is shown on that process's own dashboard"}
		}
		t.add(domID(m.GetNode()), textCell(m.GetNode()).withDetail(strings.Join(parts, " · ")), memberBadge(m), countCell(m.GetShards()), workers, microsCell(m.GetSinceUs()), textCell(m.GetUrl()))
	}
	return t
}

func memberBadge(m *operatorv1.ClusterMember) cell {
	switch {
	case m.GetDoubted():
		return badgeCell(toneDead, "suspected").withDetail(withPrefix("by ", m.GetDoubtedBy()))
	case !m.GetHeard():
		return badgeCell(toneMismatch, "no contact")
	case m.GetLogUnavailableMs() > 0:
		return badgeCell(toneDead, "log unreachable")
	case m.GetDraining():
		return badgeCell(toneRunning, "draining")
	}
	return badgeCell(toneVerified, "responding")
}

func withPrefix(prefix, node string) string {
	if node == "" {
		return ""
	}
	return prefix + node
}

// shardStrip is a map of all shards, each coloured by its owner.
type shardStrip struct {
	Squares []shardSquare
	Owners  []shardOwner
	free    int
}

type shardSquare struct {
	Class  string
	Title  string
	Moving bool
}

type shardOwner struct {
	Node   string
	Class  string
	Shards int
}

func newShardStrip(c *operatorv1.GetClusterResponse) shardStrip {
	var s shardStrip
	class := map[string]string{"": "free"}
	owned := map[string]int{}
	for _, x := range c.GetShards() {
		owned[x.GetOwner()]++
	}
	s.free = owned[""]
	nodes := make([]string, 0, len(owned))
	for _, m := range c.GetMembers() {
		nodes = append(nodes, m.GetNode())
	}
	for node := range owned {
		if node != "" && !slices.Contains(nodes, node) { // a departed member whose shards have not been taken over yet
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes) // colours stay stable until a member joins or leaves
	for i, node := range nodes[:min(len(nodes), maxMembers)] {
		class[node] = "owner-" + strconv.Itoa(i%ownerColours)
		s.Owners = append(s.Owners, shardOwner{phrase.Clip(sanitize(node), 40), class[node], owned[node]})
	}
	if s.free > 0 {
		s.Owners = append(s.Owners, shardOwner{"unassigned", "free", s.free})
	}
	for _, x := range c.GetShards()[:min(len(c.GetShards()), maxShards)] {
		title := fmt.Sprintf("Shard %d: %s", x.GetNumber(), phrase.Clip(sanitize(x.GetOwner()), 40))
		if x.GetOwner() == "" {
			title += "unassigned"
		}
		if x.GetNext() != "" {
			title += ", moving to " + phrase.Clip(sanitize(x.GetNext()), 40)
		}
		if x.Entities != nil {
			title += ", " + phrase.Count(int64(x.GetEntities()), "entity") + " in memory"
		}
		s.Squares = append(s.Squares, shardSquare{class[x.GetOwner()], title, x.GetNext() != ""})
	}
	return s
}

// moveGroup is a set of shard moves with the same source, destination and reason at about the same
// time.
type moveGroup struct {
	newest, oldest *operatorv1.ClusterMove
	shards         int
	waitedUs       int64 // longest time that a request waited for one of the group's shards, in microseconds
}

// maxMoveGap is the maximum time between consecutive moves of one group.
const maxMoveGap = 3 * time.Second

// groupMoves groups moves, which are ordered newest first. Moves to different processes may be
// interleaved.
func groupMoves(moves []*operatorv1.ClusterMove) (lines []*moveGroup) {
	for _, m := range moves {
		i := slices.IndexFunc(lines, func(l *moveGroup) bool {
			return l.oldest.GetFrom() == m.GetFrom() && l.oldest.GetTo() == m.GetTo() && l.oldest.GetReason() == m.GetReason() &&
				l.oldest.GetAtUs()-m.GetAtUs() < maxMoveGap.Microseconds()
		})
		if i < 0 {
			if len(lines) == maxMoveGroups {
				return lines
			}
			i, lines = len(lines), append(lines, &moveGroup{newest: m})
		}
		l := lines[i]
		l.oldest, l.shards, l.waitedUs = m, l.shards+1, max(l.waitedUs, m.GetWaitedUs())
	}
	return lines
}

func moveTable(moves []*operatorv1.ClusterMove) table {
	t := table{
		Caption: "Recent shard moves", Compact: true, Columns: columns("When", "Shards#", "To", "Reason", "Request delay#~"),
		Empty: emptyState{Title: "No shard has moved", Text: "Shards move when a process joins, leaves or stops responding."},
	}
	for _, l := range groupMoves(moves) {
		waited := emptyCell()
		if l.waitedUs > 0 {
			waited = durationCell(time.Duration(l.waitedUs) * time.Microsecond)
		}
		m := l.newest
		t.add(fmt.Sprintf("move-%d-%d", m.GetAtUs(), m.GetShard()), microsCell(m.GetAtUs()), countCell(l.shards),
			textCell(m.GetTo()).withDetail(withPrefix("from ", m.GetFrom())), moveReason(m.GetReason()), waited)
	}
	return t
}

func moveReason(r operatorv1.MoveReason) cell {
	switch r {
	case operatorv1.MoveReason_MOVE_REASON_FREE:
		return badgeCell(toneQuiet, "unassigned")
	case operatorv1.MoveReason_MOVE_REASON_LOST:
		return badgeCell(toneDead, "owner lost")
	case operatorv1.MoveReason_MOVE_REASON_LEFT:
		return badgeCell(toneRunning, "owner left")
	case operatorv1.MoveReason_MOVE_REASON_BALANCED:
		return badgeCell(toneVerified, "rebalanced")
	}
	return emptyCell()
}
