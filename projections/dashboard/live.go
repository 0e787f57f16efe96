package dashboard

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/readmodel"
)

// liveHub renders live pages and streams them to browsers. Viewers with the same URL and
// permissions share one pageFeed, so the page is rendered once for all of them.
type liveHub struct {
	limits Limits
	model  *readmodel.Model
	ledger Ledger // nil if there is no ledger
	render *renderer

	ctx     context.Context // cancelled by close
	stop    context.CancelFunc
	wg      sync.WaitGroup
	renders chan struct{} // semaphore for renderings in progress

	mu              sync.Mutex
	closed          bool
	feeds           map[string]*pageFeed // keyed by URL and permissions
	streamsByViewer map[string]int       // keyed by viewer name
	streams         int
}

// fragment is one rendering of the "live" block of a page's template, which is the part of the page
// that is updated in the browser.
type fragment struct {
	at   events.Position // position of the page's data source when rendering began
	body []byte
	sum  [sha256.Size]byte
}

// id returns the SSE event ID, which a browser sends back when it reconnects. It consists of the
// position and a prefix of the content hash.
func (f *fragment) id() string {
	return strconv.FormatUint(uint64(f.at), 10) + "-" + hex.EncodeToString(f.sum[:4])
}

// hasContentOf reports whether the event ID names a rendering with the same content as f.
func (f *fragment) hasContentOf(id string) bool {
	_, sum, ok := strings.Cut(id, "-")
	return ok && sum == hex.EncodeToString(f.sum[:4])
}

// hasPositionOf reports whether id, an event ID or a bare position, names a rendering at the same
// position as f. The two can still differ by events that were applied while one of them was
// rendered. The next fragment then corrects the page.
func (f *fragment) hasPositionOf(id string) bool {
	at, _, _ := strings.Cut(id, "-")
	return at == strconv.FormatUint(uint64(f.at), 10)
}

// pageFeed holds the latest rendering of one live page for the streams that subscribe to it. It
// exists only while it has subscribers.
type pageFeed struct {
	template    *pageTemplate
	request     *pageRequest
	stop        context.CancelFunc
	subscribers int // guarded by liveHub.mu

	mu      sync.Mutex
	last    *fragment     // nil until the first rendering
	err     error         // error of the latest rendering
	updated chan struct{} // closed and replaced when err or the content or position of last changes
}

func newLiveHub(deps Deps, render *renderer) *liveHub {
	l := &liveHub{
		limits: deps.Limits, model: deps.Model, ledger: deps.Ledger, render: render,
		renders: make(chan struct{}, deps.Limits.Renders), feeds: map[string]*pageFeed{}, streamsByViewer: map[string]int{},
	}
	l.ctx, l.stop = context.WithCancel(context.Background())
	return l
}

func (l *liveHub) close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.stop()
	l.wg.Wait()
}

// subscribe registers a stream for the named viewer and returns the feed of its page, starting the
// feed if necessary.
func (l *liveHub) subscribe(s *pageTemplate, q *pageRequest, name string) (*pageFeed, error) {
	q = &pageRequest{Viewer: q.Viewer, Path: q.Path, URL: q.URL, Query: q.Query}
	q.Viewer.Name = ""
	key := q.URL.Path + "?" + q.Query.Encode() + "\n" + q.Viewer.permissionKey()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, errClosing
	}
	if l.streams >= l.limits.Streams || l.streamsByViewer[name] >= l.limits.StreamsViewer {
		return nil, errTooManyStreams
	}
	r, ok := l.feeds[key]
	if !ok {
		ctx, stop := context.WithCancel(l.ctx)
		r = &pageFeed{template: s, request: q, stop: stop, updated: make(chan struct{})}
		l.feeds[key] = r
		l.wg.Go(func() { l.runFeed(ctx, r) })
	}
	r.subscribers++
	l.streams++
	l.streamsByViewer[name]++
	l.wg.Add(1)
	return r, nil
}

// unsubscribe unregisters a stream, and stops the feed if that was its last subscriber.
func (l *liveHub) unsubscribe(r *pageFeed, name string) {
	defer l.wg.Done()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.streams--
	if l.streamsByViewer[name]--; l.streamsByViewer[name] == 0 {
		delete(l.streamsByViewer, name)
	}
	if r.subscribers--; r.subscribers > 0 {
		return
	}
	r.stop()
	for key, other := range l.feeds {
		if other == r {
			delete(l.feeds, key)
		}
	}
}

// position returns the position of a page's data source: the read model's position in the log, or
// the height of the ledger.
func (l *liveHub) position(p page) events.Position {
	if !p.chain {
		return l.model.Position()
	}
	if l.ledger == nil {
		return 0
	}
	return events.Position(l.ledger.Height())
}

// runFeed re-renders a feed's page whenever it may have changed, until ctx is cancelled.
func (l *liveHub) runFeed(ctx context.Context, r *pageFeed) {
	for {
		at, changed := l.position(r.template.page), l.model.Changed()
		begin := time.Now()
		frag, err := l.renderOnce(ctx, r)
		if ctx.Err() != nil {
			return
		}
		r.publish(frag, err)
		// Render at most once per RenderEvery, and pause for at least four times as long as the
		// rendering took.
		if !wait(ctx, nil, max(l.limits.RenderEvery, 4*time.Since(begin))) {
			return
		}
		if !l.waitForChange(ctx, r.template.page, at, changed) {
			return
		}
	}
}

// waitForChange waits until a page rendered at position at may have changed. It returns false if
// ctx is done.
func (l *liveHub) waitForChange(ctx context.Context, p page, at events.Position, changed <-chan struct{}) bool {
	switch {
	case p.chain && l.ledger != nil:
		waiting, stop := context.WithCancel(ctx)
		defer stop()
		changed = l.nextBlock(waiting, uint64(at))
	case !p.live:
		changed = nil
	}
	return wait(ctx, changed, p.every)
}

// nextBlock returns a channel that is closed when a block above height exists. It is also closed if
// the ledger stops, so that the next rendering reports the error.
func (l *liveHub) nextBlock(ctx context.Context, height uint64) <-chan struct{} {
	next := make(chan struct{})
	l.wg.Go(func() {
		if err := l.ledger.Await(ctx, height+1); err == nil || ctx.Err() == nil {
			close(next)
		}
	})
	return next
}

// wait returns true when changed is closed or, if every is positive, after that duration. It
// returns false if ctx is done first.
func wait(ctx context.Context, changed <-chan struct{}, every time.Duration) bool {
	var tick <-chan time.Time
	if every > 0 {
		t := time.NewTimer(every)
		defer t.Stop()
		tick = t.C
	}
	select {
	case <-changed:
		return true
	case <-tick:
		return true
	case <-ctx.Done():
		return false
	}
}

// renderOnce renders a feed's page, after waiting for the rendering semaphore.
func (l *liveHub) renderOnce(ctx context.Context, r *pageFeed) (*fragment, error) {
	select {
	case l.renders <- struct{}{}:
		defer func() { <-l.renders }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, l.limits.PageTimeout)
	defer cancel()
	q := *r.request
	q.Now = time.Now()
	at := l.position(r.template.page)
	view, err := r.template.page.view(ctx, &q)
	if err != nil {
		return nil, err
	}
	data := l.render.baseData(r.template.page, q.Viewer, q.URL.RequestURI(), q.Now)
	data.View = view
	body, err := r.template.renderLive(data)
	if err != nil {
		return nil, err
	}
	return &fragment{at: at, body: body, sum: sha256.Sum256(body)}, nil
}

func (r *pageFeed) publish(f *fragment, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	same := fmt.Sprint(err) == fmt.Sprint(r.err) && (f == nil || r.last != nil && f.sum == r.last.sum && f.at == r.last.at)
	r.err = err
	if f != nil {
		r.last = f
	}
	if same {
		return
	}
	close(r.updated)
	r.updated = make(chan struct{})
}

// current returns the latest fragment, a channel that is closed at the next update, and the error
// of the latest rendering.
func (r *pageFeed) current() (*fragment, <-chan struct{}, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last, r.updated, r.err
}

func (l *liveHub) count() (streams, feeds int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.streams, len(l.feeds)
}
