package gateway_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestBandwidthLimitsOnlyChunksAbove16MiB(t *testing.T) {
	t.Parallel()
	const mib = 1 << 20
	for _, c := range []struct{ rate, own, want uint64 }{
		{100 << 10, 0, 16 * mib},
		{800 << 10, 0, 32 * mib},
		{4 * mib, 0, 64 * mib},
		{100 << 10, 2 * mib, 2 * mib},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newPipeRig(t, func(cfg *gateway.Config, d *gateway.Deps) {
				p := d.Admission()
				cfg.MaxFrame, p.MaxChunkBytes = 64*mib, 64*mib
				d.Admission = func() *eventv1.AdmissionPolicy { return p }
			})
			l := new(link)
			a := l.startAgent(t, r, func(cfg *agent.Config) { cfg.Profile = &eventv1.Profile{MaxChunkBytes: c.own} })
			l.down.rate.Store(int64(c.rate))
			r.expectReversed(t, "job", r.start(t, "job", 500_000, a.PublicKey()))
			time.Sleep(time.Minute)
			if got := r.host.waitReady(t, a.PublicKey()).ChunkBytes; got != c.want {
				t.Errorf("%+v: the largest chunk is %d", c, got)
			}
		})
	}
}
