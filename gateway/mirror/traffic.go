package mirror

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync/atomic"
)

// This file counts the bytes of a worker's HTTP requests, for its monthly data limit.
//
// It counts at the connection, so the count includes headers and TLS, and a compressed body counts with its compressed
// size. Only the headers of packets and the DNS queries are missing.

// CountTraffic makes an unused transport add the bytes of its connections to total.
func CountTraffic(t *http.Transport, total *atomic.Int64) {
	dial := t.DialContext
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	t.ForceAttemptHTTP2 = true // A DialContext would otherwise turn HTTP/2 off.
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return countedConn{Conn: conn, total: total}, nil
	}
}

// CountingTransport returns a transport with the settings of http.DefaultTransport, which adds its bytes to total.
func CountingTransport(total *atomic.Int64) http.RoundTripper {
	t, ok := http.DefaultTransport.(*http.Transport)
	if !ok {
		return EstimateTraffic(http.DefaultTransport, total)
	}
	t = t.Clone()
	CountTraffic(t, total)
	return t
}

type countedConn struct {
	net.Conn
	total *atomic.Int64
}

func (c countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.total.Add(int64(n))
	return n, err
}

func (c countedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.total.Add(int64(n))
	return n, err
}

// EstimateTraffic wraps a transport whose connections belong to somebody else. It counts only the bodies of responses, after
// their decompression.
func EstimateTraffic(next http.RoundTripper, total *atomic.Int64) http.RoundTripper {
	return estimator{next: next, total: total}
}

type estimator struct {
	next  http.RoundTripper
	total *atomic.Int64
}

func (e estimator) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := e.next.RoundTrip(r)
	if err == nil && response.Body != nil {
		response.Body = CountedBody(response.Body, e.total)
	}
	return response, err
}

// CountedBody returns a body that adds the bytes that are read from it to total.
func CountedBody(body io.ReadCloser, total *atomic.Int64) io.ReadCloser {
	return countedBody{ReadCloser: body, total: total}
}

type countedBody struct {
	io.ReadCloser
	total *atomic.Int64
}

func (b countedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.total.Add(int64(n))
	return n, err
}
