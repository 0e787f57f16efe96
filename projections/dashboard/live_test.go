package dashboard

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// sseClient reads one stream of server-sent events.
type sseClient struct {
	t     testing.TB
	stop  context.CancelFunc
	lines *bufio.Scanner
	body  io.Closer
}

// sse is one parsed server-sent event.
type sse struct{ id, event, data string }

func (s *fixture) listen(path, lastID string) *sseClient {
	s.t.Helper()
	ctx, stop := context.WithCancel(s.t.Context())
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, s.server.URL+path, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	if lastID != "" {
		r.Header.Set("Last-Event-ID", lastID)
	}
	res, err := s.client.Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	if res.StatusCode != http.StatusOK || res.Header.Get("Content-Type") != "text/event-stream" {
		s.t.Fatalf("%s: %d %s", path, res.StatusCode, res.Header.Get("Content-Type"))
	}
	l := &sseClient{t: s.t, stop: stop, lines: bufio.NewScanner(res.Body), body: res.Body}
	l.lines.Buffer(nil, 8<<20)
	s.t.Cleanup(l.close)
	return l
}

func (l *sseClient) close() {
	l.stop()
	l.body.Close()
}

// next returns the next event that has data, or false at the end of the stream.
func (l *sseClient) next() (sse, bool) {
	var e sse
	var data []string
	for l.lines.Scan() {
		line := l.lines.Text()
		name, value, _ := strings.Cut(line, ": ")
		switch {
		case line == "" && len(data) > 0:
			e.data = strings.Join(data, "\n")
			return e, true
		case line == "":
			e = sse{}
		case name == "id":
			e.id = value
		case name == "event":
			e.event = value
		case name == "data":
			data = append(data, value)
		}
	}
	return sse{}, false
}

// await reads events until one contains want, and returns it.
func (l *sseClient) await(want string) sse {
	l.t.Helper()
	stuck := time.AfterFunc(testTimeout, l.stop)
	defer stuck.Stop()
	for {
		e, ok := l.next()
		if !ok {
			l.t.Fatalf("the stream ended without %q", want)
		}
		if strings.Contains(e.data, want) {
			return e
		}
	}
}

// expectSilence checks that no event arrives within d, and then closes the stream.
func (l *sseClient) expectSilence(d time.Duration) {
	l.t.Helper()
	time.AfterFunc(d, l.stop)
	if e, ok := l.next(); ok {
		l.t.Fatalf("unexpected event: id %s\n%s", e.id, e.data)
	}
}

func newFastFixture(t testing.TB, change func(*Deps)) *fixture {
	return newFixture(t, func(d *Deps) {
		d.Limits.RenderEvery = 20 * time.Millisecond
		if change != nil {
			change(d)
		}
	})
}

func TestLivePageStreamsChangesAndResumes(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := newFastFixture(t, nil)
	s.addWorkers()
	s.waitForModel()
	key := s.sim.key(0)
	body := s.expectPage(linkWorker(key))
	at := strings.ReplaceAll(between(body, `hx-sse:connect="`, `" hx-swap`), "&amp;", "&")
	if !strings.HasPrefix(at, "/live/workers/") {
		t.Fatalf("unexpected stream URL %q", at)
	}
	s.listen(at, "").expectSilence(300 * time.Millisecond) // the client already has this rendering

	l := s.listen(at, "")
	s.sim.mustExecute(actors.WorkerAddress(key), workerCmd(&eventv1.RecordWork{Delta: &eventv1.Tally{Agreed: 4321}}))
	e := l.await("4\u202f321")
	l.close()
	if pos, _, _ := strings.Cut(e.id, "-"); pos != fmt.Sprint(uint64(s.model.Position())) {
		t.Errorf("event id %s, the read model is at %d", e.id, s.model.Position())
	}
	s.listen(at, e.id).expectSilence(300 * time.Millisecond) // a client that missed nothing receives nothing

	s.sim.mustExecute(actors.WorkerAddress(key), workerCmd(&eventv1.DrainWorker{By: "otto", Reason: "a new disk"}))
	s.waitForModel()
	back := s.listen(at, e.id)
	if got := back.await("Draining"); strings.Contains(got.data, "<html") || !strings.Contains(got.data, "4\u202f321") {
		t.Errorf("the fragment is not the live block:\n%s", got.data)
	}
}

// A rendering carries the read model's position from when it began, but it can include events
// applied just afterwards. When the position catches up, the rendering must be sent even though its
// content has not changed.
func TestFragmentAheadOfItsPositionIsSent(t *testing.T) {
	t.Parallel()
	hub := &liveHub{ctx: t.Context(), limits: Limits{KeepAlive: time.Hour, WriteTimeout: time.Hour}}
	feed := &pageFeed{template: &pageTemplate{}, updated: make(chan struct{})}
	updated := fragment{body: []byte("news"), sum: [32]byte{1}}
	feed.publish(&fragment{at: 7, body: updated.body, sum: updated.sum}, nil)
	out := httptest.NewRecorder()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	pages := &notifyingRecorder{ResponseRecorder: out, wrote: make(chan struct{}, 9)}
	var reader sync.WaitGroup
	reader.Go(func() {
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)
		hub.stream(&streamWriter{w: pages, rc: http.NewResponseController(pages), timeout: time.Hour}, r, feed, identity{}, "7")
	})
	<-pages.wrote // the initial retry field
	feed.publish(&fragment{at: 8, body: updated.body, sum: updated.sum}, nil)
	select {
	case <-pages.wrote:
	case <-time.After(testTimeout):
		t.Error("the fragment was never sent")
	}
	stop()
	reader.Wait()
	if got := strings.Count(out.Body.String(), "data: news"); got != 1 {
		t.Errorf("the fragment was sent %d times, want 1:\n%s", got, out.Body)
	}
}

// notifyingRecorder signals on wrote after each write.
type notifyingRecorder struct {
	*httptest.ResponseRecorder
	wrote chan struct{}
}

func (w *notifyingRecorder) Write(p []byte) (int, error) {
	defer func() { w.wrote <- struct{}{} }()
	return w.ResponseRecorder.Write(p)
}

func TestViewersWithEqualPermissionsShareAFeed(t *testing.T) {
	t.Parallel()
	s := newAuthFixture(t)
	s.addWorkers()
	s.waitForModel()
	s.login("viewer-token")
	a, b := s.listen("/live/workers", ""), s.listen("/live/workers?", "")
	s.login("admin-token")
	c := s.listen("/live/workers", "")
	for _, l := range []*sseClient{a, b, c} {
		if e := l.await("Tier 3"); strings.Contains(e.data, "vera") || strings.Contains(e.data, "ada") {
			t.Error("a shared rendering names a viewer")
		}
	}
	if streams, feeds := s.dash.live.count(); streams != 3 || feeds != 2 {
		t.Errorf("%d streams in %d feeds, want 3 in 2", streams, feeds)
	}
	a.close()
	b.close()
	c.close()
	waitUntil(t, "all feeds have stopped", func() bool { streams, feeds := s.dash.live.count(); return streams == 0 && feeds == 0 })
}

func waitUntil(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(testTimeout); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func TestLiveStreamsAreBounded(t *testing.T) {
	t.Parallel()
	s := newFastFixture(t, func(d *Deps) { d.Limits.Streams, d.Limits.StreamsViewer = 3, 3 })
	for range 3 {
		s.listen("/live/workers", "")
	}
	if a := s.get("/live/workers"); a.status != http.StatusServiceUnavailable || a.header.Get("Retry-After") == "" {
		t.Errorf("stream over the limit: status %d, want 503 with Retry-After", a.status)
	}
}

func TestCloseAndLogoutEndStreams(t *testing.T) {
	t.Parallel()
	s := newAuthFixture(t)
	s.login("viewer-token")
	l := s.listen("/live/workers", "")
	l.await("No workers found")
	s.post("/logout")
	if e, ok := l.next(); ok {
		t.Errorf("after the logout: %v", e)
	}
	s.login("viewer-token")
	l = s.listen("/live/workers", "")
	l.await("No workers found")
	s.dash.Close()
	if e, ok := l.next(); ok {
		t.Errorf("after Close: %v", e)
	}
	if a := s.get("/live/workers"); a.status != http.StatusServiceUnavailable {
		t.Errorf("a stream after Close: %d, want 503", a.status)
	}
	s.expectPage("/workers", "No workers found") // pages are still served
}

func TestSlowReadersAreDropped(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := newFastFixture(t, func(d *Deps) { d.Limits.WriteTimeout, d.Limits.KeepAlive = 100*time.Millisecond, 5*time.Millisecond })
	s.addWorkers()
	s.waitForModel()
	out := make(chan struct{})
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer close(out)
		s.dash.ServeHTTP(w, r)
	}))
	server.Config.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if err := c.(*net.TCPConn).SetWriteBuffer(4096); err != nil {
			t.Error(err)
		}
		return ctx
	}
	server.Start()
	defer server.Close()
	c, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.(*net.TCPConn).SetReadBuffer(1024); err != nil {
		t.Fatal(err)
	}
	fmt.Fprintf(c, "GET /live/ HTTP/1.1\r\nHost: %s\r\n\r\n", server.Listener.Addr())
	// The client never reads. Each job changes the overview, so the connection's buffers eventually
	// fill.
	waitUntil(t, "the client is dropped", func() bool {
		s.sim.submit(nil)
		select {
		case <-out:
			return true
		default:
			return false
		}
	})
	if streams, _ := s.dash.live.count(); streams != 0 {
		t.Errorf("%d streams are left", streams)
	}
	first, err := bufio.NewReader(c).ReadString('\n')
	if err != nil || !strings.Contains(first, "200 OK") {
		t.Errorf("the stream did not start with 200 OK: %q, %v", first, err)
	}
}

func TestHostileTextCannotEndAnEvent(t *testing.T) {
	t.Parallel()
	w := &bufferResponse{}
	sw := &streamWriter{w: w, rc: http.NewResponseController(w), timeout: time.Second}
	if err := sw.event("7", "", []byte("a\r\n\r\nevent: evil\rdata: x\n\nid: 9")); err != nil && !errors.Is(err, http.ErrNotSupported) {
		t.Fatal(err)
	}
	want := "id: 7\ndata: a\ndata: \ndata: event: evil\ndata: data: x\ndata: \ndata: id: 9\n\n"
	if got := w.String(); got != want {
		t.Errorf("wrote %q, want %q", got, want)
	}
}

// bufferResponse is an http.ResponseWriter that only collects the body.
type bufferResponse struct{ strings.Builder }

func (*bufferResponse) Header() http.Header { return http.Header{} }
func (*bufferResponse) WriteHeader(int)     {}
func (*bufferResponse) Flush()              {}

// TestLivePageUnderLoad streams a page while events are appended as fast as possible. The rendering
// rate must stay within its limit, and the page must end up showing the last event.
func TestLivePageUnderLoad(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := newFixture(t, nil) // default limits
	s.addWorkers()
	s.waitForModel()
	listeners := make([]*sseClient, 5)
	for i := range listeners {
		listeners[i] = s.listen("/live/", "")
	}
	begin, jobs := time.Now(), 0
	for time.Since(begin) < soaktest.Size(time.Second, time.Second, 2*time.Second) {
		s.sim.submit(nil)
		s.sim.runAllTasks()
		jobs++
	}
	head, err := s.sim.log.Head(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	seconds := time.Since(begin).Seconds()
	t.Logf("%.0f events/s", float64(head)/seconds)
	want := `<span class="n">` + formatCount(jobs) + `</span>`
	for _, l := range listeners {
		n := 0
		stuck := time.AfterFunc(testTimeout, l.stop)
		for {
			e, ok := l.next()
			if !ok {
				t.Fatal("the stream ended")
			}
			n++
			if strings.Contains(e.data, want) {
				break
			}
		}
		stuck.Stop()
		if limit := int(time.Since(begin).Seconds()*2) + 2; n > limit {
			t.Errorf("%d renderings in %.1f s, at most %d", n, time.Since(begin).Seconds(), limit)
		}
	}
}
