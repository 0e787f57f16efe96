package agent

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/mirror"
)

func TestAdvertisedGatewayNeedsAPublicAddress(t *testing.T) {
	var connections atomic.Int64
	private := httptest.NewUnstartedServer(http.NotFoundHandler())
	private.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			connections.Add(1)
		}
	}
	private.Start()
	defer private.Close()
	for name, c := range map[string]struct {
		cfg                    Config
		privateServer, allowed bool
	}{
		"default":        {},
		"own dialer":     {cfg: Config{Dial: new(net.Dialer).DialContext, HTTP: private.Client()}},
		"owner allows":   {cfg: Config{PrivateMirrors: true}, allowed: true},
		"private server": {privateServer: true, allowed: true},
	} {
		c.cfg.Server = "http://shardy.invalid" // The test never connects to it.
		c.cfg.Key = make([]byte, 64)
		c.cfg.Runner = &stubRunner{}
		a, err := New(c.cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(a.writers.Close)
		a.blobs.routes.welcomed(a.blobs.routes.named[0], c.privateServer)
		for _, base := range []string{private.URL, strings.Replace(private.URL, "127.0.0.1", "localhost", 1)} {
			connections.Store(0)
			_, sessionErr := a.connect(t.Context(), gatewayAddr{base: base})
			d := download{store: a.blobs, gateways: []gatewayAddr{{base: base}}}
			for _, err := range []error{sessionErr, d.request(t.Context(), mirror.Orchestrator)} {
				if errors.Is(err, mirror.ErrPrivate) == c.allowed || (connections.Load() > 0) != c.allowed {
					t.Errorf("%s, %s: %d connections, %v", name, base, connections.Load(), err)
				}
			}
		}
	}
}

func TestCompressedDownloadCountsAsItWasSent(t *testing.T) {
	data := bytes.Repeat([]byte("a,b,c\n"), mebibyte)
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write(data)
	_ = w.Close()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		_, _ = w.Write(packed.Bytes())
	}))
	defer server.Close()
	for _, mirrors := range [][]string{nil, {server.URL}} {
		a, err := New(Config{Server: server.URL, Key: make([]byte, 64), Runner: &stubRunner{}})
		if err != nil {
			t.Fatal(err)
		}
		_, err = a.blobs.fetch(t.Context(), blobRef{name: sha256.Sum256(data), mirrors: mirrors})
		if headers := a.Status().Bytes - int64(packed.Len()); err != nil || headers <= 0 || headers > 1000 {
			t.Errorf("mirrors %v: counted %d bytes for a body of %d: %v", mirrors, a.Status().Bytes, packed.Len(), err)
		}
	}
}
