package gateway

import (
	"net/http"
	"net/netip"
	"path"
	"strconv"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
)

const (
	// downloadInterval is the time between two checks of the downloads. Each visits all sessions.
	downloadInterval = time.Second
	// downloadStep is the number of bytes after which a download's progress is recorded.
	downloadStep = 32 << 10
)

// WatchDownloads wraps the handler of /blob/{sha256}. While the download of a large module makes
// progress, the gateway extends the deadlines of the workers that wait for it. A request does not
// name its worker, so it counts for all workers at its address that hold a task with that module.
func (g *Gateway) WatchDownloads(blobs http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if sum, ok := parseKey(path.Base(r.URL.Path)); ok {
			d := &download{ResponseWriter: w, gw: g, address: g.AddressOf(r), sum: [32]byte(sum), began: time.Now()}
			defer g.downloads.remove(d)
			w = d
		}
		blobs.ServeHTTP(w, r)
	})
}

// download is the response to a request for a blob.
type download struct {
	http.ResponseWriter
	gw      *Gateway
	address netip.Prefix
	sum     [32]byte
	began   time.Time
}

// Unwrap lets an http.ResponseController reach the connection.
func (d *download) Unwrap() http.ResponseWriter { return d.ResponseWriter }

func (d *download) Write(p []byte) (written int, err error) {
	size, err := strconv.ParseUint(d.Header().Get("Content-Length"), 10, 32)
	if err != nil || transferTime(size) <= extension { // A small blob arrives within the next attempt at the latest.
		return d.ResponseWriter.Write(p)
	}
	for written < len(p) && err == nil {
		var n int
		n, err = d.ResponseWriter.Write(p[written:min(len(p), written+downloadStep)])
		written += n
		if d.gw.downloads.advance(d, size, uint64(n), time.Now()) {
			time.AfterFunc(downloadInterval, d.gw.checkDownloads)
		}
	}
	return written, err
}

// downloadTable holds the large downloads that are being served.
type downloadTable struct {
	mu      sync.Mutex
	active  map[*download]downloadProgress // guarded by mu
	watched bool                           // a call of checkDownloads is scheduled; guarded by mu
}

type downloadProgress struct {
	pace
	size uint64 // of the response's body, in bytes
}

// blobSizes maps the hashes of blobs to the sizes of their downloads, in bytes.
type blobSizes map[[32]byte]uint64

// advance counts n bytes of a download, and reports whether the caller must schedule checkDownloads.
func (t *downloadTable) advance(d *download, size, n uint64, now time.Time) (schedule bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.active == nil {
		t.active = make(map[*download]downloadProgress)
	}
	p, ok := t.active[d]
	if !ok {
		p = downloadProgress{pace{d.began}, size}
	}
	p.advance(n, now)
	t.active[d] = p
	schedule, t.watched = !t.watched, true
	return schedule
}

func (t *downloadTable) remove(d *download) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.active, d)
}

// moving returns the downloads that make progress, by address, and reports whether the caller must
// schedule checkDownloads.
func (t *downloadTable) moving(now time.Time) (_ map[netip.Prefix]blobSizes, schedule bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	byAddress := make(map[netip.Prefix]blobSizes)
	for d, p := range t.active {
		if p.lag(now) >= 0 {
			continue
		}
		if byAddress[d.address] == nil {
			byAddress[d.address] = blobSizes{}
		}
		byAddress[d.address][d.sum] = max(byAddress[d.address][d.sum], p.size)
	}
	t.watched = len(t.active) > 0
	return byAddress, t.watched
}

// checkDownloads extends the deadlines that module downloads delay.
func (g *Gateway) checkDownloads() {
	now := time.Now()
	moving, schedule := g.downloads.moving(now)
	if len(moving) > 0 {
		g.sessions.each(func(s *session) {
			if blobs := moving[hostPrefix(s.ip)]; blobs != nil {
				g.extendDeadlines(s.delayedByDownloads(blobs, now))
			}
		})
	}
	if schedule {
		time.AfterFunc(downloadInterval, g.checkDownloads)
	}
}

// delayedByDownloads returns the acknowledged tasks whose deadlines are near, and notes their new
// deadlines, if the module of any task is among the blobs. Tasks with other modules count too,
// because they may be queued behind that task.
func (s *session) delayedByDownloads(blobs blobSizes, now time.Time) (delayed []actors.Task) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var size uint64
	for _, t := range s.tasks.inFlight {
		if module := t.Spec.GetModule(); len(module) == 32 {
			size = max(size, blobs[[32]byte(module)])
		}
	}
	if s.ended || size == 0 {
		return nil
	}
	for _, t := range s.tasks.inFlight {
		if !t.acked || now.Before(t.extendAt) {
			continue
		}
		// Without this limit, a worker could keep its tasks by downloading the module repeatedly.
		if t.downloadSize == 0 {
			t.downloadStart = now
		}
		t.downloadSize = max(t.downloadSize, size)
		if now.Sub(t.downloadStart) < transferTime(t.downloadSize) {
			t.setDeadline(now.Add(extension), now)
			delayed = append(delayed, t.Task)
		}
	}
	return delayed
}
