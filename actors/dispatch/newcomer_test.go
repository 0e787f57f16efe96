package dispatch_test

import (
	"fmt"
	"testing"

	"github.com/shardy-network/orchestrator/actors/dispatch"
)

func TestOnlyANewNetworkGetsATaskWhileTheFleetIsBusy(t *testing.T) {
	const second = 1_000_000
	m := dispatch.New(dispatch.Config{})
	connect := func(key, network string) {
		w := worker(key)
		w.Group = network
		w.Credits = 1
		m.Ready(w)
	}
	for i := range 20 {
		connect(fmt.Sprint("old", i), fmt.Sprint("network", i))
	}
	for i := range 100 {
		m.Seek(seek(fmt.Sprint("job", i), 0))
	}
	m.Match(7, 10*second, 100)

	connect("tab", "home")
	if placed := m.Match(7, 11*second, 100); len(placed) != 1 || string(placed[0].Dispatch.Worker) != "tab" {
		t.Fatalf("placed %q, want one task for the tab", formatPlacements(placed))
	}
	m.Gone([]byte("tab"))
	connect("new key", "home")
	if placed := m.Match(7, 20*second, 100); len(placed) > 0 {
		t.Errorf("a new key in the same network has earned %q", formatPlacements(placed))
	}
}

func TestWorkerWithoutCreditsEarnsOneToken(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	for i := range 21 {
		w := worker(fmt.Sprint(i))
		w.Group = fmt.Sprint("network", i)
		w.Credits = 5
		m.Ready(w)
	}
	shared := []byte("0")
	m.Credits(shared, 0)
	for i := range 200 {
		m.Seek(seek(fmt.Sprint("job", i), 0))
	}
	m.Match(7, 100_000_000, 200)
	for _, want := range []int{1, 0} {
		m.Credits(shared, 5)
		if placed := m.Match(7, 100_000_000, 200); len(placed) != want {
			t.Fatalf("placed %q, want %d tasks", formatPlacements(placed), want)
		}
		m.Credits(shared, 0)
	}
}
