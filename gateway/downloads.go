package gateway

import (
	"cmp"
	"context"
	"net/http"
	"net/netip"
	"path"
	"strconv"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/gateway/download"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
)

// downloadInterval is the time between two checks of the downloads. Each visits all sessions.
const downloadInterval = tasktable.DownloadInterval

// WatchDownloads wraps the handler of /blob/{sha256}. It queues large downloads while the link is full,
// and extends the deadlines of the workers whose downloads wait or make progress. A request does not
// name its worker, so it counts for all workers at its address that hold a task with that content.
func (g *Gateway) WatchDownloads(blobs http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if sum, ok := parseKey(path.Base(r.URL.Path)); ok {
			d := &blobResponse{ResponseWriter: w, ctx: r.Context(), gw: g, address: g.AddressOf(r), sum: [32]byte(sum)}
			defer d.end()
			w = d
		}
		blobs.ServeHTTP(w, r)
	})
}

// blobResponse is the response to a request for a blob.
type blobResponse struct {
	http.ResponseWriter
	ctx     context.Context // of the request
	gw      *Gateway
	address netip.Prefix
	sum     [32]byte

	// The first write of a large body sets entry and size, which is in bytes.
	entry   *download.Entry
	size    uint64
	granted int // bytes that may be written without waiting
}

// Unwrap lets an http.ResponseController reach the connection.
func (d *blobResponse) Unwrap() http.ResponseWriter { return d.ResponseWriter }

// Await implements download.Pacer.
func (d *blobResponse) Await(want int) (n int, err error) {
	if !d.join() {
		return want, nil
	}
	if d.granted == 0 {
		d.granted, err = d.entry.Next(d.ctx, want)
	}
	return min(d.granted, want), err
}

// join reports whether the body is large, and adds it to the queue on the first call.
func (d *blobResponse) join() bool {
	if d.entry != nil {
		return true
	}
	size, err := strconv.ParseUint(cmp.Or(d.Header().Get("Content-Length"), d.Header().Get(blocks.LengthHeader)), 10, 64)
	if err != nil || tasktable.TransferTime(size) <= tasktable.Extension {
		return false
	}
	download.LimitBuffer(d.ctx)
	d.size = size
	d.entry = d.gw.downloads.queue.Join(d.address)
	if d.gw.downloads.add(d, time.Now()) {
		time.AfterFunc(downloadInterval, d.gw.checkDownloads)
	}
	return true
}

func (d *blobResponse) Write(p []byte) (int, error) {
	if !d.join() {
		return d.ResponseWriter.Write(p)
	}
	return download.WriteSteps(d, p, d.writeStep)
}

// writeStep writes bytes that the queue has granted.
func (d *blobResponse) writeStep(p []byte) (int, error) {
	n, err := d.ResponseWriter.Write(p)
	d.granted -= n
	if n <= download.TrickleBytes {
		_ = http.NewResponseController(d.ResponseWriter).Flush() // A failed flush makes the next write fail.
	}
	d.gw.downloads.advance(d, uint64(n), time.Now())
	return n, err
}

func (d *blobResponse) end() {
	if d.entry != nil {
		d.gw.downloads.remove(d)
		d.entry.Leave()
	}
}

// downloadTable holds the large downloads that are being served.
type downloadTable struct {
	queue download.Queue

	mu      sync.Mutex
	active  map[*blobResponse]*pace // guarded by mu
	watched bool                    // a call of checkDownloads is scheduled; guarded by mu
}

// add reports whether the caller must schedule checkDownloads.
func (t *downloadTable) add(d *blobResponse, now time.Time) (schedule bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.active == nil {
		t.active = make(map[*blobResponse]*pace)
	}
	t.active[d] = &pace{due: now}
	schedule = !t.watched
	t.watched = true
	return schedule
}

func (t *downloadTable) advance(d *blobResponse, n uint64, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.active[d].advance(n, now)
}

func (t *downloadTable) remove(d *blobResponse) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.active, d)
}

// delays returns the downloads that wait or make progress, by address, and reports whether the caller
// must schedule checkDownloads.
func (t *downloadTable) delays(now time.Time) (_ map[netip.Prefix]blobDelays, schedule bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	byAddress := make(map[netip.Prefix]blobDelays)
	for d, p := range t.active {
		queued := d.entry.Waiting()
		if queued {
			// This process is holding the download back, so it does not count as falling behind.
			p.start(now.Add(maxLead))
		}
		if p.lag(now) >= 0 {
			continue
		}
		if byAddress[d.address] == nil {
			byAddress[d.address] = blobDelays{}
		}
		blobs := byAddress[d.address]
		blobs[d.sum] = blobs[d.sum].merge(downloadDelay{size: d.size, queued: queued})
	}
	t.watched = len(t.active) > 0
	return byAddress, t.watched
}

// checkDownloads extends the deadlines that downloads from this process delay.
func (g *Gateway) checkDownloads() {
	now := time.Now()
	delays, schedule := g.downloads.delays(now)
	if len(delays) > 0 {
		g.workers.eachSession(func(s *session) {
			if blobs := delays[hostPrefix(s.ip)]; blobs != nil {
				s.watch.allowForDownloads(blobs)
			}
		})
	}
	if schedule {
		time.AfterFunc(downloadInterval, g.checkDownloads)
	}
}
