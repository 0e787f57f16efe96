package site

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"testing"
)

// A Proxy forwards requests to an orchestrator, and remembers those that succeed.
type Proxy struct {
	URL string

	mu        sync.Mutex
	target    string                      // guarded by mu
	responses map[string][]*http.Response // by path, without their bodies; guarded by mu
}

// NewProxy starts a proxy. Call ForwardTo before it is used.
func NewProxy(t *testing.T) *Proxy {
	p := &Proxy{responses: make(map[string][]*http.Response)}
	transport := &http.Transport{DisableCompression: true, DisableKeepAlives: true}
	server := httptest.NewServer(&httputil.ReverseProxy{Transport: transport, Rewrite: p.rewrite, ModifyResponse: p.remember})
	t.Cleanup(server.Close)
	p.URL = server.URL
	return p
}

// ForwardTo sets the orchestrator's host and port.
func (p *Proxy) ForwardTo(addr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.target = addr
}

func (p *Proxy) rewrite(r *httputil.ProxyRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r.SetURL(&url.URL{Scheme: "http", Host: p.target})
	r.Out.Host = r.In.Host
}

func (p *Proxy) remember(res *http.Response) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if path := res.Request.URL.Path; res.StatusCode == http.StatusOK {
		p.responses[path] = append(p.responses[path], &http.Response{Header: res.Header.Clone(), Request: res.Request})
	}
	return nil
}

// Downloads returns the successful responses for a blob below a route, which is "blob" or "mirror".
func (p *Proxy) Downloads(route string, blob []byte) []*http.Response {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.responses[fmt.Sprintf("/%s/%x", route, sha256.Sum256(blob))]
}
