package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// reachable is an address that is served as one to connect to on this machine.
func dialAddress(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if ip := net.ParseIP(host); err == nil && ip.IsUnspecified() {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return addr
}

// localURL is where the orchestrator is reached from this machine.
func localURL(cfg orchestrator.Config, addr string) string {
	scheme := "http://"
	if cfg.TLSCert != "" {
		scheme = "https://"
	}
	return scheme + dialAddress(addr)
}

// openDoor returns where workers of this machine reach the orchestrator. Its certificate may be for any name, and signed by
// nobody: they then come through a door of their own on the loopback, which knows that very certificate.
func localGateway(cfg orchestrator.Config, addr string) (at string, closeProxy func() error, err error) {
	target, err := url.Parse(localURL(cfg, addr))
	if err != nil {
		return "", nil, err
	}
	if cfg.TLSCert == "" {
		return target.String(), func() error { return nil }, nil
	}
	own, err := written.KeyPair(cfg.TLSCert, cfg.TLSKey)
	if err != nil {
		return "", nil, err
	}
	ln, err := new(net.ListenConfig).Listen(context.Background(), "tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) },
		Transport: &http.Transport{TLSClientConfig: &tls.Config{
			InsecureSkipVerify: true, // no name is looked at, the certificate itself is
			VerifyConnection: func(s tls.ConnectionState) error {
				if !bytes.Equal(s.PeerCertificates[0].Raw, own.Certificate[0]) {
					return errors.New("another certificate than --tls-cert")
				}
				return nil
			},
		}},
		ErrorLog: slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelDebug), // the worker says it too
	}
	server := &http.Server{Handler: proxy, ReadHeaderTimeout: 10 * time.Second}
	go func() { _ = server.Serve(ln) }() // until it is closed
	return "http://" + ln.Addr().String(), server.Close, nil
}
