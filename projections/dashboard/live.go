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

// live keeps the live pages. Equal pages of viewers with equal rights share one room, which renders for all of them.
type liveHub struct {
	limits Limits
	model  *readmodel.Model
	ledger Ledger // nil if there is no ledger
	render *renderer

	ctx     context.Context // ends with Close
	stop    context.CancelFunc
	wg      sync.WaitGroup
	renders chan struct{} // a slot for each rendering at work

	mu              sync.Mutex
	closed          bool
	feeds           map[string]*pageFeed // by URL and rights
	streamsByViewer map[string]int       // streams by viewer name
	streams         int
}

// fragment is a rendering of a live block.
type fragment struct {
	at   events.Position // of what the page follows when the rendering began
	body []byte
	sum  [sha256.Size]byte
}

// id is what a browser names when it comes back: the place that was shown, and what the rendering looked like.
func (f *fragment) id() string {
	return strconv.FormatUint(uint64(f.at), 10) + "-" + hex.EncodeToString(f.sum[:4])
}

// shows reports whether a browser that names an id has just this rendering.
func (f *fragment) hasContentOf(id string) bool {
	_, sum, ok := strings.Cut(id, "-")
	return ok && sum == hex.EncodeToString(f.sum[:4])
}

// from reports whether a browser that names a place, or an id, has a rendering of the same place. The two may differ in
// what was written while one of them was made; the next fragment tells then.
func (f *fragment) hasPositionOf(id string) bool {
	at, _, _ := strings.Cut(id, "-")
	return at == strconv.FormatUint(uint64(f.at), 10)
}

// room renders one page for its readers, while it has any.
type pageFeed struct {
	template    *pageTemplate
	request     *pageRequest
	stop        context.CancelFunc
	subscribers int // guarded by live.mu

	mu      sync.Mutex
	last    *fragment     // nil until the first rendering
	err     error         // of the last rendering
	updated chan struct{} // closed and replaced when last has changed, if only its place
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

// enter counts a reader in and returns its room.
func (l *liveHub) subscribe(s *pageTemplate, q *pageRequest, name string) (*pageFeed, error) {
	q = &pageRequest{Viewer: q.Viewer, Path: q.Path, URL: q.URL, Query: q.Query, frag: true}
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

// leave counts a reader out. The last one ends the room.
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

// place is where what a page follows is: the read model in the log, or the ledger's last block.
func (l *liveHub) position(p page) events.Position {
	if !p.chain {
		return l.model.Position()
	}
	if l.ledger == nil {
		return 0
	}
	return events.Position(l.ledger.Height())
}

// render keeps a room's fragment new until the last reader has gone.
func (l *liveHub) runFeed(ctx context.Context, r *pageFeed) {
	for {
		at, changed := l.position(r.template.page), l.model.Changed()
		begin := time.Now()
		frag, err := l.renderOnce(ctx, r)
		if ctx.Err() != nil {
			return
		}
		r.publish(frag, err)
		// At most one rendering in RenderEvery, and at most a quarter of the time spent on them.
		if !wait(ctx, nil, max(l.limits.RenderEvery, 4*time.Since(begin))) {
			return
		}
		if !l.waitForChange(ctx, r.template.page, at, changed) {
			return
		}
	}
}

// pause waits until a page that showed a place may have changed. It returns false when ctx has ended.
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

// behind returns a channel that is closed when there is a block behind a height. That the ledger ends is news too: the
// next rendering tells of it.
func (l *liveHub) nextBlock(ctx context.Context, height uint64) <-chan struct{} {
	next := make(chan struct{})
	l.wg.Go(func() {
		if err := l.ledger.Await(ctx, height+1); err == nil || ctx.Err() == nil {
			close(next)
		}
	})
	return next
}

// wait returns true after a change, or after some time if that is not zero.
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

// once renders a room's page one time.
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

// see returns the room's fragment and what is closed when there is another.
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
