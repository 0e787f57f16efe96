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

// counter is a non-blocking counting semaphore.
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

// limitConcurrency limits the number of concurrent requests and the time for reading a body and for
// each write. Streams and blobs have separate limits, so that they cannot starve unary calls. Requests for
// public procedures go to the anonymous handler, which has its own limits, so that they cannot use
// up the capacity for callers with tokens.
func limitConcurrency(cfg Config, anonymous, next http.Handler) http.Handler {
	unary := newCounter(cfg.MaxRequests)
	streams := newCounter(cfg.MaxStreams)
	downloads := newCounter(maxDownloads)
	refusal := connect.NewErrorWriter()
	anonymous, next = withIOTimeouts(cfg, anonymous), withIOTimeouts(cfg, next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		slots, full := unary, errBusy
		switch {
		case isPublicPath(r.URL.Path):
			anonymous.ServeHTTP(w, r)
			return
		case isStreaming(r.URL.Path) || isOutputPath(r.URL.Path):
			slots, full = streams, errStreams
		case isBlobPath(r.URL.Path):
			slots = downloads
		}
		if !slots.acquire() {
			refuseEarly(refusal, w, r, full)
			return
		}
		defer slots.release()
		next.ServeHTTP(w, r)
	})
}

// refuseEarly rejects a request without reading its message.
func refuseEarly(refusal *connect.ErrorWriter, w http.ResponseWriter, r *http.Request, why error) {
	if refusal.IsSupported(r) {
		_ = refusal.Write(w, r, noteError(r.Context(), why)) // This fails only if the client has disconnected.
		return
	}
	http.Error(w, why.Error(), http.StatusServiceUnavailable)
}

// limitAnonymous limits the concurrent requests for public procedures, per address and in total.
func (a *API) limitAnonymous(next http.Handler) http.Handler {
	refusal := connect.NewErrorWriter()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v, err := a.shared.anonymous.begin(a.shared.deps.Address(r))
		if err != nil {
			refuseEarly(refusal, w, r, err)
			return
		}
		defer v.end()
		next.ServeHTTP(w, r.WithContext(withAnonymousRequest(r.Context(), v)))
	})
}

// routeLimits are the limits of [API.Limit]. They allow for the browsers of a whole campus behind one address.
var routeLimits = AnonymousLimits{Requests: 4096, RequestsAddress: 512}

// Limit wraps a handler that is served beside the API. It bounds the handler's concurrent requests, in total and for
// each address, and disconnects clients that stop sending or reading. Each call returns a handler with its own counts.
func (a *API) Limit(next http.Handler) http.Handler {
	clients := newAnonymousClients(routeLimits)
	refusal := connect.NewErrorWriter(connect.WithRequireConnectProtocolHeader())
	return withIOTimeouts(a.shared.cfg, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v, err := clients.begin(a.shared.deps.Address(r))
		if err != nil {
			refuseEarly(refusal, w, r, errBusy)
			return
		}
		defer v.end()
		next.ServeHTTP(w, r)
	}))
}

// withIOTimeouts limits the time for reading a request's body and for each write of the response.
func withIOTimeouts(cfg Config, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rc := http.NewResponseController(w)
		// RunJobs is a bidirectional stream whose request body lasts as long as the call, so it
		// gets no read deadline.
		if r.URL.Path == op.JobStreamServiceRunJobsProcedure && r.ProtoMajor > 1 {
			r = r.WithContext(context.WithValue(r.Context(), controllerKey{}, rc))
		} else if r.Body != nil && r.Body != http.NoBody {
			if rc.SetReadDeadline(time.Now().Add(cfg.ReadTimeout)) == nil {
				// Replace the body on a copy of the request. The server inspects the body of the
				// original to decide whether the connection can be reused. If it found a wrapper
				// there, it would parse the rest of an abandoned body as the next request.
				body := &timedBody{ReadCloser: r.Body, rc: rc, timeout: cfg.ReadTimeout}
				r = r.WithContext(r.Context())
				r.Body = body
			}
		}
		tw := &timedWriter{ResponseWriter: w, rc: rc, timeout: cfg.WriteTimeout}
		_ = rc.SetWriteDeadline(time.Time{}) // Clear the deadline of the connection's previous request.
		defer tw.end()
		next.ServeHTTP(tw, r)
	})
}

type controllerKey struct{}

// stopReading interrupts a pending read of a stream's next message. The call's handler MUST NOT
// have returned.
func stopReading(ctx context.Context) {
	if rc, ok := ctx.Value(controllerKey{}).(*http.ResponseController); ok {
		_ = rc.SetReadDeadline(longAgo) // This fails only if the connection is closed, which also ends the read.
	}
}

var longAgo = time.Unix(1, 0)

// minBodyProgress is the number of bytes of a request's body that must arrive within the read timeout.
const minBodyProgress = 64 << 10

// timedBody extends the read deadline while a large body keeps arriving. It clears the deadline at
// the end of the body, because a streaming response may take longer.
type timedBody struct {
	io.ReadCloser
	rc      *http.ResponseController
	timeout time.Duration
	arrived int // bytes read since the deadline was set
	done    bool
}

func (b *timedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, io.EOF) && !b.done {
		b.done = true
		_ = b.rc.SetReadDeadline(time.Time{}) // Setting the deadline succeeded before.
	}
	b.arrived += n
	if b.arrived >= minBodyProgress && !b.done {
		b.arrived = 0
		_ = b.rc.SetReadDeadline(time.Now().Add(b.timeout))
	}
	return n, err
}

// timedWriter applies a timeout to each write, to disconnect clients that stop reading. It uses a
// timer instead of a write deadline, because an HTTP/2 stream is reset at its deadline even if no
// write is pending, and each change of the deadline wakes a goroutine. Errors from setting a
// deadline are ignored: they mean that the connection is closed, which the next write reports.
type timedWriter struct {
	http.ResponseWriter
	rc      *http.ResponseController
	timeout time.Duration
	timer   *time.Timer // runs during a write; nil before the first write

	mu       sync.Mutex
	finished bool // the handler has returned or a write timed out; guarded by mu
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

// end sets a deadline for the data that the server still has to write after the handler returns.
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
	_ = w.rc.Flush() // A failed flush makes the next write fail.
}

// localOnly protects an API without tokens from cross-origin requests and DNS rebinding.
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

// NewServer returns a server for the handler that serves HTTP/1.1 and HTTP/2, including HTTP/2
// without TLS, on one port.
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
