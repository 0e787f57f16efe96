package dashboard

import (
	"bytes"
	"errors"
	"net/http"
	"time"
)

// sinceParam is the query parameter that holds the log position or ledger height at which a page
// was rendered. It applies to the first connection of the page's update stream; a reconnecting
// browser sends Last-Event-ID instead.
const sinceParam = "since"

// handler returns the handler that streams a page's updates as server-sent events. Each event
// contains the whole "live" block of the page's template, and its ID starts with the log position
// or ledger height that it shows. A client that reconnects without having missed an update receives
// nothing.
//
// Without TLS a browser uses HTTP/1.1 and opens at most six connections per host. The client, htmx's
// SSE extension, therefore closes the streams of hidden tabs and reconnects them later.
func (l *liveHub) handler(s *pageTemplate) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q, err := parseRequest(r, s.page.route, "/live")
		if err != nil {
			l.render.fail(w, r, err)
			return
		}
		seen := r.Header.Get("Last-Event-ID")
		if seen == "" {
			seen = q.Query.Get(sinceParam)
		}
		q.Query = cloneQuery(q.Query)
		q.Query.Del(sinceParam)
		q.URL.RawQuery = q.Query.Encode()
		viewer := identityFrom(r.Context())
		feed, err := l.subscribe(s, q, viewer.Name)
		if err != nil {
			l.render.fail(w, r, err)
			return
		}
		defer l.unsubscribe(feed, viewer.Name)
		h := w.Header()
		h.Set("Content-Type", "text/event-stream")
		h.Set("X-Accel-Buffering", "no")
		l.stream(&streamWriter{w: w, rc: http.NewResponseController(w), timeout: l.limits.WriteTimeout}, r, feed, viewer, seen)
	})
}

// stream sends fragments until the client disconnects, is too slow or loses its session, or until
// the dashboard closes. seen identifies the rendering that the client already has.
func (l *liveHub) stream(w *streamWriter, r *http.Request, feed *pageFeed, viewer identity, seen string) {
	var ended <-chan struct{} // nil, and so never ready, without a session
	var expired <-chan time.Time
	if viewer.session != nil {
		ended = viewer.session.ended
		t := time.NewTimer(time.Until(viewer.session.expires))
		defer t.Stop()
		expired = t.C
	}
	quiet := time.NewTicker(l.limits.KeepAlive)
	defer quiet.Stop()
	if w.write([]byte("retry: 1000\n\n")) != nil {
		return
	}
	var sent *fragment
	for {
		frag, updated, err := feed.current()
		switch {
		case err != nil:
			if w.event("", "trouble", []byte(l.render.errorPageFor(r, err).Text)) != nil || !isTransient(err) {
				return
			}
		case frag == nil || sent != nil && frag.sum == sent.sum:
		case sent == nil && frag.hasContentOf(seen):
			sent = frag
		// The client already has this position, so nothing is sent. That does not apply to a page
		// that is re-rendered on a timer, because its content can change while its position does
		// not.
		case sent == nil && feed.template.page.every == 0 && frag.hasPositionOf(seen):
		default:
			if w.event(frag.id(), "", frag.body) != nil {
				return
			}
			sent = frag
		}
		for retry := true; retry; {
			select {
			case <-updated:
				retry = false
			case <-quiet.C:
				if w.write([]byte(":\n\n")) != nil {
					return
				}
			case <-ended:
				return
			case <-expired:
				return
			case <-r.Context().Done():
				return
			case <-l.ctx.Done():
				return
			}
		}
	}
}

// isTransient reports whether a page that failed to render with err may succeed later.
func isTransient(err error) bool {
	return !errors.Is(err, ErrNotFound) && !errors.Is(err, errForbidden) && !errors.Is(err, errNoMesh) && !errors.Is(err, errNoCluster)
}

// streamWriter writes server-sent events. Each write has its own deadline, so a client that stops
// reading is disconnected.
type streamWriter struct {
	w       http.ResponseWriter
	rc      *http.ResponseController
	timeout time.Duration
}

func (s *streamWriter) write(p []byte) error {
	// If the deadline cannot be set, the server's own deadline applies. An expired deadline fails
	// the write.
	_ = s.rc.SetWriteDeadline(time.Now().Add(s.timeout))
	if _, err := s.w.Write(p); err != nil {
		return err
	}
	if err := s.rc.Flush(); err != nil {
		return err
	}
	_ = s.rc.SetWriteDeadline(time.Time{})
	return nil
}

// event writes one event. Every line of data gets its own "data:" prefix, so the content cannot end
// the event early.
func (s *streamWriter) event(id, name string, data []byte) error {
	var b bytes.Buffer
	if id != "" {
		b.WriteString("id: " + id + "\n")
	}
	if name != "" {
		b.WriteString("event: " + name + "\n")
	}
	data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))
	data = bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
	for line := range bytes.SplitSeq(data, []byte("\n")) {
		b.WriteString("data: ")
		b.Write(line)
		b.WriteByte('\n')
	}
	b.WriteByte('\n')
	return s.write(b.Bytes())
}
