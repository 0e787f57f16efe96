package download

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// A link serves its writers in turn, at 10 MB/s in total.
type link struct {
	queue Queue
	busy  chan struct{}
}

// fetch downloads size bytes to a client that reads at the given rate, and returns the longest time in
// which the queue gave it nothing.
func (l *link) fetch(ctx context.Context, client, size, rate int) (gap time.Duration) {
	e := l.queue.Join(netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, byte(client >> 8), byte(client)}), 32))
	defer e.Leave()
	for size > 0 && ctx.Err() == nil {
		asked := time.Now()
		n, _ := e.Next(ctx, size)
		gap = max(gap, time.Since(asked))
		read := time.Now().Add(time.Duration(n) * time.Second / time.Duration(rate))
		l.busy <- struct{}{}
		time.Sleep(time.Duration(n) * 100)
		<-l.busy
		if n > TrickleBytes { // A socket's buffer accepts a trickle.
			_ = ctxtime.Sleep(ctx, time.Until(read))
		}
		size -= n
	}
	return gap
}

// A hundred workers each fetch five parts of 2 MB. With equal shares, all would finish after 100 s.
func TestFullLinkServesSomeDownloadsFirst(t *testing.T) {
	for name, c := range map[string]struct {
		rate              int           // of the workers
		others, otherRate int           // readers that arrive first, and never finish
		median, last      time.Duration // in seconds
	}{
		"fast workers":          {rate: 100e6, median: 60, last: 105},
		"twenty fill the link":  {rate: 500e3, median: 85, last: 135},
		"the link is not full":  {rate: 50e3, median: 230, last: 260},
		"behind silent readers": {rate: 100e6, others: 500, otherRate: 1, median: 100, last: 135},
		"behind slow readers":   {rate: 100e6, others: 50, otherRate: 40e3, median: 125, last: 200}, // Equal shares would take 125 s.
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &link{busy: make(chan struct{}, 1)}
				for i := range c.others {
					go l.fetch(t.Context(), 1000+i, 1e9, c.otherRate)
				}
				t.Cleanup(func() { time.Sleep(time.Minute) }) // The other readers leave.
				synctest.Wait()
				begun := time.Now()
				took := make([]time.Duration, 100)
				var workers sync.WaitGroup
				for i := range took {
					workers.Go(func() {
						for range 5 {
							if gap := l.fetch(t.Context(), i, 2e6, c.rate); gap > trickleInterval {
								t.Errorf("a download received nothing for %s", gap)
							}
						}
						took[i] = time.Since(begun)
					})
				}
				workers.Wait()
				slices.Sort(took)
				t.Logf("the first finished after %s, the median after %s, and the last after %s", took[0], took[50], took[99])
				if took[50] > c.median*time.Second || took[99] > c.last*time.Second {
					t.Errorf("want at most %d s for the median and %d s for the last", c.median, c.last)
				}
			})
		})
	}
}

func TestOneAddressCannotFillTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &link{busy: make(chan struct{}, 1)}
		for range 200 {
			go l.fetch(t.Context(), 1, 10e6, 100e6)
		}
		t.Cleanup(func() { time.Sleep(time.Minute) })
		synctest.Wait()
		begun := time.Now()
		l.fetch(t.Context(), 2, 2e6, 100e6)
		if took := time.Since(begun); took > 15*time.Second {
			t.Errorf("the other address needed %s", took)
		}
	})
}
