package agent

import (
	"fmt"
	"slices"
	"testing"
)

func bases(list []gatewayAddr) (b []string) {
	for _, d := range list {
		b = append(b, d.base)
	}
	return b
}

// Configured addresses come first, and each address is tried once before the agent pauses.
func TestGatewaysAreTriedInOrder(t *testing.T) {
	d := newGatewayList(Config{Server: "http://a", Servers: []string{"http://b", "http://a"}})
	d.learn([]string{"ws://c/ws/worker", "ws://b/ws/worker", "http://d", "ws://", "ws://user@e", "ftp://f", "%"}, []byte("key"))
	if got := bases(append([]gatewayAddr{d.current()}, d.others()...)); !slices.Equal(got, []string{"http://a", "http://b", "http://c"}) {
		t.Fatalf("addresses are %v", got)
	}
	for round := range 2 {
		for _, want := range []string{"http://b", "http://c"} {
			if !d.advance() || d.current().base != want {
				t.Fatalf("round %d: at %s, want %s", round, d.current().base, want)
			}
		}
		if d.advance() || d.current().base != "http://a" {
			t.Fatalf("round %d does not end: at %s", round, d.current().base)
		}
	}
	d.advance()
	d.advance()
	d.markConnected(d.current())
	d.learn([]string{"ws://d"}, []byte("key")) // c advertises others, not itself
	if got := bases(append([]gatewayAddr{d.current()}, d.others()...)); !slices.Equal(got, []string{"http://c", "http://d", "http://a", "http://b"}) {
		t.Fatalf("addresses while connected to c are %v", got)
	}
	if d.advance(); string(d.current().key) != "key" {
		t.Fatal("an advertised address does not require the orchestrator's key")
	}
	d.forget(d.current())
	if got := bases(d.others()); slices.Contains(got, "http://d") {
		t.Fatalf("the forgotten address is still in %v", got)
	}
}

func TestGatewayListIsBounded(t *testing.T) {
	var urls []string
	for i := range 1000 {
		urls = append(urls, fmt.Sprintf("wss://door-%d", i))
	}
	d := newGatewayList(Config{Server: "https://a"})
	d.learn(append(urls, "ws://in.the.open"), nil)
	if got := bases(d.others()); len(got) != maxGateways || slices.Contains(got, "http://in.the.open") {
		t.Fatalf("%d addresses: %v", len(got), got)
	}
	d.learn(nil, nil) // an empty list leaves the addresses unchanged
	if n := len(d.others()); n != maxGateways {
		t.Fatalf("%d addresses remain after an empty list", n)
	}
	only := newGatewayList(Config{Server: "http://a", OnlyNamed: true})
	if only.learn([]string{"ws://b"}, nil); len(only.others()) != 0 {
		t.Fatalf("OnlyNamed did not ignore %v", only.others())
	}
}
