package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"google.golang.org/protobuf/proto"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// fakeCluster is a Cluster that returns a fixed response.
type fakeCluster struct{ *operatorv1.GetClusterResponse }

func (h fakeCluster) GetCluster(context.Context, *operatorv1.GetClusterRequest) (*operatorv1.GetClusterResponse, error) {
	return h.GetClusterResponse, nil
}

// testCluster returns a cluster that has just lost the member dora and suspects the member carl.
func testCluster() *operatorv1.GetClusterResponse {
	now := time.Now()
	ago := func(d time.Duration) int64 { return now.Add(-d).UnixMicro() }
	c := &operatorv1.GetClusterResponse{
		Node: "anna", Member: true,
		Members: []*operatorv1.ClusterMember{
			{Node: "anna", Heard: true, Works: true, Workers: proto.Uint32(41), Ledger: true, SinceUs: ago(50 * time.Hour), Url: "https://anna.example"},
			{Node: "bert", Heard: true, Works: true, SinceUs: ago(3 * time.Hour), Url: "https://bert.example", Draining: true},
			{Node: "carl", Doubted: true, DoubtedBy: "bert", Works: true, SinceUs: ago(2 * time.Minute), Url: "https://carl.example"},
		},
		Counters: &operatorv1.ClusterCounters{SinceUs: ago(50 * time.Hour), Takeovers: 61, Moved: 204, LateWritesRefused: 3},
	}
	for i := range uint32(256) {
		owner := []string{"anna", "carl", "bert", "anna", "bert", "carl", "anna"}[(i*i+i/7)%7]
		s := &operatorv1.ClusterShard{Number: i, Owner: owner, Epoch: uint64(i % 3)}
		switch {
		case i%50 == 7:
			s.Owner = "dora"
		case i%90 == 40:
			s.Owner = ""
		case owner == "bert" && i%3 == 0:
			s.Next = "anna"
		case owner == "anna":
			s.Entities = new(i)
		}
		for _, m := range c.Members {
			if m.Node == s.Owner {
				m.Shards++
			}
		}
		c.Shards = append(c.Shards, s)
	}
	for i := range uint32(40) {
		m := &operatorv1.ClusterMove{Shard: i, From: "dora", To: "anna", Reason: operatorv1.MoveReason_MOVE_REASON_LOST, AtUs: ago(time.Duration(i) * time.Second)}
		if m.WaitedUs = int64(i) * 10_000; i%2 == 1 {
			m.To = "bert"
		}
		if i >= 25 {
			m.From, m.To, m.Reason = "anna", "carl", operatorv1.MoveReason_MOVE_REASON_BALANCED
		}
		if i == 39 {
			m.From, m.Reason = "", operatorv1.MoveReason_MOVE_REASON_FREE
		}
		c.Moves = append(c.Moves, m)
	}
	return c
}

func TestClusterPage(t *testing.T) {
	t.Parallel()
	s := newFixture(t, func(d *Deps) { d.Cluster = fakeCluster{testCluster()} })
	text := s.expectSafeText("/cluster", "3 processes: carl is not responding", "serves this page · runs the ledger", "draining", "by bert", "anna from dora", "bert from dora", "owner lost", "240 ms", "carl from anna", "rebalanced")
	if strings.Count(text, "owner lost") != 2 {
		t.Errorf("25 shards moved to two members are not shown as two rows:\n%s", text)
	}
	body := s.expectPage("/cluster", `href="/cluster"`, "Shard 7: dora", "moving to anna", "3 entities in memory", `class="free"`)
	if n := strings.Count(body, `title="Shard `); n != 256 {
		t.Errorf("%d shards are drawn", n)
	}
	for _, c := range []struct {
		change func(*operatorv1.GetClusterResponse)
		want   string
		tone   tone
	}{
		{func(c *operatorv1.GetClusterResponse) { c.Member = false }, "not a member of the cluster", toneDead},
		{func(c *operatorv1.GetClusterResponse) { c.Members = c.Members[:2] }, "unassigned: 3 shards", toneMismatch},
		{func(c *operatorv1.GetClusterResponse) { c.Members, c.Shards = c.Members[:2], nil }, "2 processes share the work", toneVerified},
		{func(c *operatorv1.GetClusterResponse) { c.Members, c.Shards = c.Members[:1], nil }, "no other can take over", toneMismatch},
	} {
		now := testCluster()
		c.change(now)
		if summary, tone := clusterSummary(now, newShardStrip(now).free); !strings.Contains(summary.String(), c.want) || tone != c.tone {
			t.Errorf("%s (%s), want %q (%s)", summary, tone, c.want, c.tone)
		}
	}
}

func TestWithoutACluster(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	if a := s.get("/cluster"); a.status != http.StatusNotFound || !strings.Contains(a.body, "runs without --cluster") {
		t.Errorf("%d\n%s", a.status, a.body)
	}
	if a := s.get("/"); strings.Contains(a.body, linkCluster()) {
		t.Error("the navigation links to the cluster page without a cluster")
	}
}

func TestJoinLinkAppearsOnlyWhenConfigured(t *testing.T) {
	t.Parallel()
	if a := newFixture(t, nil).get("/"); strings.Contains(a.body, "Use this browser as a worker") {
		t.Error("the navigation links to the join page although none is configured")
	}
	s := newFixture(t, func(d *Deps) { d.Join = "/join" })
	if a := s.get("/"); !strings.Contains(a.body, `<a href="/join">Use this browser as a worker</a>`) {
		t.Errorf("the navigation does not link to /join:\n%s", a.body)
	}
}

func TestClusterInABrowser(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	b := startBrowser(t)
	s := newFixture(t, func(d *Deps) { d.Cluster = fakeCluster{testCluster()} })
	tab := openTab(t, b, s.server.URL)
	for _, l := range viewports {
		tab.emulate(l)
		name := fmt.Sprintf("cluster-%d-%s", l.width, l.scheme)
		tab.do(chromedp.Navigate(s.server.URL + "/cluster"))
		tab.await(`document.readyState === "complete"`)
		tab.checkLayout(name)
		tab.screenshot(name)
	}
}
