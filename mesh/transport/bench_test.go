package transport

import (
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/events/cputime"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// BenchmarkOrders sends requests and waits for their replies, with 1,000 in flight. Both ends are
// in this process.
func BenchmarkOrders(b *testing.B) {
	one, two := pair(b)
	_, err := two.system.Root.SpawnNamed(actor.PropsFromFunc(func(c actor.Context) {
		if m, ok := c.Message().(*clusterv1.Order); ok {
			c.Respond(&clusterv1.Answer{CommandId: m.CommandId})
		}
	}), "shard-1")
	if err != nil {
		b.Fatal(err)
	}
	inFlight := make(chan struct{}, 1000)
	asker := one.system.Root.Spawn(actor.PropsFromFunc(func(c actor.Context) {
		if _, ok := c.Message().(*clusterv1.Answer); ok {
			<-inFlight
		}
	}))
	order := &clusterv1.Order{
		Room: "assignment", Id: "0190c0de-0000-7000-8000-000000000001/2", CommandId: make([]byte, 16), Command: &eventv1.Command{},
	}
	shard := actor.NewPID(two.ID(), "shard-1")
	before, began, n := cputime.Used(), time.Now(), 0
	for b.Loop() {
		inFlight <- struct{}{}
		one.system.Root.RequestWithCustomSender(shard, order, asker)
		n += 2
	}
	for range cap(inFlight) {
		inFlight <- struct{}{}
	}
	b.ReportMetric(float64(n)/time.Since(began).Seconds(), "messages/s")
	b.ReportMetric(float64((cputime.Used()-before).Microseconds())/float64(n), "cpu-us/message")
	b.ReportMetric(0, "ns/op")
}
