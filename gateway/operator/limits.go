package operator

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// counter bounds how many are inside.
type counter struct {
	n   atomic.Int64
	max int64
}

func newCounter(limit int) *counter { return &counter{max: int64(limit)} }

func (c *counter) acquire() bool { return c.acquireN(1) }

func (c *counter) release() { c.releaseN(1) }

func (c *counter) acquireN(n int64) bool {
	if c.n.Add(n) > c.max {
		c.n.Add(-n)
		return false
	}
	return true
}

func (c *counter) releaseN(n int64) { c.n.Add(-n) }

// limited bounds the requests at work at once and the time that a body or a write may take. Streams are counted apart:
// they would otherwise keep the unary calls out. So are visitors, by the handler that they go to: nobody without a token
// takes a place of those who have one.
func limitConcurrency(cfg Config, anonymous, next http.Handler) http.Handler {
	unary, streams := newCounter(cfg.MaxRequests), newCounter(cfg.MaxStreams)
	refusal := connect.NewErrorWriter()
	anonymous, next = withIOTimeouts(cfg, anonymous), withIOTimeouts(cfg, next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		slots, full := unary, errBusy
		switch {
		case isPublicPath(r.URL.Path):
			anonymous.ServeHTTP(w, r)
			return
		case streaming[r.URL.Path]:
			slots, full = streams, errStreams
		}
		if !slots.acquire() {
			refuseEarly(refusal, w, r, full)
			return
		}
		defer slots.release()
		next.ServeHTTP(w, r)
	})
}

// refuseEarly answers a request whose message is not read.
func refuseEarly(refusal *connect.ErrorWriter, w http.ResponseWriter, r *http.Request, why error) {
	if refusal.IsSupported(r) {
		_ = refusal.Write(w, r, toConnect(why)) // the client is gone when this fails
		return
	}
	http.Error(w, why.Error(), http.StatusServiceUnavailable)
}

// visited bounds the requests at work at once of those who need no token, of each address and together.
func (a *API) limitAnonymous(next http.Handler) http.Handler {
	refusal := connect.NewErrorWriter()
	address := a.deps.Address
	if address == nil {
		address = addressOf
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v, err := a.anonymous.begin(address(r))
		if err != nil {
			refuseEarly(refusal, w, r, err)
			return
		}
		defer v.end()
		next.ServeHTTP(w, r.WithContext(withAnonymousRequest(r.Context(), v)))
	})
}

// timed bounds the time that a body or a write may take.
func withIOTimeouts(cfg Config, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rc := http.NewResponseController(w)
		if r.URL.Path == op.JobStreamServiceRunJobsProcedure && r.ProtoMajor > 1 { // its body lasts as long as the call
			r = r.WithContext(context.WithValue(r.Context(), controllerKey{}, rc))
		} else if r.Body != nil && r.Body != http.NoBody {
			if rc.SetReadDeadline(time.Now().Add(cfg.ReadTimeout)) == nil {
				// On a copy: the server looks at the body of its own request to see whether the connection can be used
				// again. With a foreign one it takes the rest of a body that was given up for the next request.
				body := &timedBody{ReadCloser: r.Body, rc: rc}
				r = r.WithContext(r.Context())
				r.Body = body
			}
		}
		tw := &timedWriter{ResponseWriter: w, rc: rc, timeout: cfg.WriteTimeout}
		_ = rc.SetWriteDeadline(time.Time{}) // of the request before, on the same connection
		defer tw.end()
		next.ServeHTTP(tw, r)
	})
}

type controllerKey struct{}

// stopReading ends a wait for the next message of a stream. The call's handler MUST NOT have returned.
func stopReading(ctx context.Context) {
	if rc, ok := ctx.Value(controllerKey{}).(*http.ResponseController); ok {
		_ = rc.SetReadDeadline(longAgo) // fails when the connection is gone, which ends the wait too
	}
}

var longAgo = time.Unix(1, 0)

// timedBody lifts the read deadline once the body was read: a stream's reply may take longer.
type timedBody struct {
	io.ReadCloser
	rc   *http.ResponseController
	done bool
}

func (b *timedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, io.EOF) && !b.done {
		b.done = true
		_ = b.rc.SetReadDeadline(time.Time{}) // worked when it was set
	}
	return n, err
}

// timedWriter gives each write its own time: a reader that stands still is cut off. It has a timer of its own, because a
// stream of HTTP/2 ends at its deadline even when nothing is being written, and each change of that wakes a goroutine.
// Errors of deadlines are those of a connection that is gone: the next write says so.
type timedWriter struct {
	http.ResponseWriter
	rc      *http.ResponseController
	timeout time.Duration
	timer   *time.Timer // runs during a write; nil: there was none

	mu       sync.Mutex
	finished bool // the handler has returned, or the reader was cut off; guarded by mu
}

func (w *timedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *timedWriter) begin() *time.Timer {
	if w.timer == nil {
		w.timer = time.AfterFunc(w.timeout, func() { w.lastDeadline(longAgo) })
	} else {
		w.timer.Reset(w.timeout)
	}
	return w.timer
}

// end bounds what the server still has to write when the handler is done.
func (w *timedWriter) end() { w.lastDeadline(time.Now().Add(w.timeout)) }

func (w *timedWriter) lastDeadline(at time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.finished {
		w.finished = true
		_ = w.rc.SetWriteDeadline(at)
	}
}

func (w *timedWriter) Write(p []byte) (int, error) {
	defer w.begin().Stop()
	return w.ResponseWriter.Write(p)
}

func (w *timedWriter) Flush() {
	defer w.begin().Stop()
	_ = w.rc.Flush() // a failed flush fails the next write
}

// localOnly keeps pages of other origins, and names that were bound anew to this machine, from an API that needs no
// token.
func localOnly(next http.Handler) http.Handler {
	cross := http.NewCrossOriginProtection()
	return cross.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !loopback(r.Host) || !localOrigin(r.Header.Get("Origin")) {
			http.Error(w, "this API answers only requests for a loopback address", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	}))
}

func localOrigin(origin string) bool {
	if origin == "" {
		return true
	}
	u, err := url.Parse(origin)
	return err == nil && loopback(u.Host)
}

// NewServer returns a server for the handler that speaks HTTP/1.1 and HTTP/2 without TLS on one port.
func NewServer(h http.Handler) *http.Server {
	var p http.Protocols
	p.SetHTTP1(true)
	p.SetHTTP2(true)
	p.SetUnencryptedHTTP2(true)
	return &http.Server{
		Handler: h, Protocols: &p,
		ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 32 << 10,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: 512, MaxReceiveBufferPerStream: 1 << 20, MaxReceiveBufferPerConnection: 16 << 20,
			SendPingTimeout: 30 * time.Second, PingTimeout: 15 * time.Second, WriteByteTimeout: 30 * time.Second,
		},
	}
}
