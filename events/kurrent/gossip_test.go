package kurrent

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/gossip"
)

// gossipOf returns a response with one letter per node, starting with the node "a:1": a Leader, a
// Follower, a node in the state Unknown, a Read-only replica, or a dead leader (x).
func gossipOf(states string) *gossip.ClusterInfo {
	info := new(gossip.ClusterInfo)
	for i, s := range states {
		info.Members = append(info.Members, &gossip.MemberInfo{
			HttpEndPoint: &gossip.EndPoint{Address: string(rune('a' + i)), Port: 1}, IsAlive: s != 'x',
			State: map[rune]gossip.MemberInfo_VNodeState{
				'L': gossip.MemberInfo_Leader, 'F': gossip.MemberInfo_Follower, 'U': gossip.MemberInfo_Unknown,
				'R': gossip.MemberInfo_ReadOnlyReplica, 'x': gossip.MemberInfo_Leader,
			}[s],
		})
	}
	return info
}

// viewsOf parses fields of the form node=states.
func viewsOf(text string) clusterViews {
	views := clusterViews{}
	for field := range strings.FieldsSeq(text) {
		views[field[:1]+":1"] = parseView(gossipOf(field[2:]))
	}
	return views
}

func TestChoiceOfLeader(t *testing.T) {
	for _, c := range []struct {
		name, views, current, want string
		confirmed                  bool // whether a majority agrees with node a
	}{
		{"healthy", "a=LFF b=LFF c=LFF", "", "a:1", true},
		{"only the leader answers", "a=LFF", "", "a:1", false},
		{"followers name a silent leader", "b=LFF c=LFF", "", "", false},
		{"leader without a majority", "a=Lxx", "a:1", "", false},
		{"read-only replicas are no majority", "a=LxxRR", "a:1", "", false},
		{"dead entries of former addresses", "a=LFFxxx b=LFFxxx", "", "a:1", false},
		{"stale leader is outvoted", "a=LFF b=xLF c=xLF", "a:1", "b:1", false},
		{"an alias has no vote", "a=LFF z=LFF b=xLF c=xLF", "a:1", "b:1", false},
		{"dead leader is still listed", "b=LLF c=LLF", "a:1", "b:1", false},
		{"a tie keeps the current node", "a=LFF b=xLF", "b:1", "b:1", false},
		{"stale leader does not replace a slow one", "a=LFFFF c=xLFFF d=xLFFF", "b:1", "", false},
		{"stale leader does not replace one that missed a question", "a=LFF c=xLF", "b:1", "", false},
		{"election", "a=UUU b=UUU", "a:1", "", false},
		{"single server", "a=L", "", "a:1", true},
	} {
		views := viewsOf(c.views)
		if got, confirmed := views.leader(c.current), views.confirms("a:1"); got != c.want || confirmed != c.confirmed {
			t.Errorf("%s: leader %q, confirmed %v; want %q, %v", c.name, got, confirmed, c.want, c.confirmed)
		}
	}
}

func TestElectionIsSeenThroughFollowers(t *testing.T) {
	for views, want := range map[string]string{
		"a=LFF b=LFF c=LFF": "a:1", "b=UUU c=UUU": "a:1", "b=LLF c=LLF": "a:1", "c=xLF": "a:1", "a=FLF c=FLF": "b:1",
	} {
		if got := viewsOf(views).elected("a:1"); got != want {
			t.Errorf("%s: %q, want %q", views, got, want)
		}
	}
}

func FuzzParseView(f *testing.F) {
	for _, states := range []string{"", "LFF", "xLUR", strings.Repeat("F", 2*maxNodes)} {
		b, _ := proto.Marshal(gossipOf(states))
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		info := new(gossip.ClusterInfo)
		if proto.Unmarshal(b, info) != nil {
			return
		}
		v := parseView(info)
		if len(v.members) > maxNodes || len(v.voters) > len(v.members) || v.alive > len(v.voters) ||
			slices.ContainsFunc(v.leaders, func(addr string) bool { return !slices.Contains(v.voters, addr) }) {
			t.Errorf("inconsistent view %+v", v)
		}
	})
}
