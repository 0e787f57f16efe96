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
)

// dialAddress converts a listen address into one that can be dialled from this machine.
func dialAddress(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if ip := net.ParseIP(host); err == nil && ip.IsUnspecified() {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return addr
}

// localURL returns the URL at which the orchestrator can be reached from this machine.
func localURL(cfg orchestrator.Config, addr string) string {
	scheme := "http://"
	if cfg.TLSCert != "" {
		scheme = "https://"
	}
	return scheme + dialAddress(addr)
}

// localGateway returns the gateway address for workers on this machine. With TLS, the
// orchestrator's certificate may be self-signed or issued for another name, so the workers connect
// through a loopback proxy that pins the current certificate, which own returns.
func localGateway(cfg orchestrator.Config, addr string, own func() *tls.Certificate) (at string, closeProxy func() error, err error) {
	target, err := url.Parse(localURL(cfg, addr))
	if err != nil {
		return "", nil, err
	}
	if cfg.TLSCert == "" {
		return target.String(), func() error { return nil }, nil
	}
	ln, err := new(net.ListenConfig).Listen(context.Background(), "tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) },
		Transport: &http.Transport{TLSClientConfig: &tls.Config{
			InsecureSkipVerify: true, // VerifyConnection pins the certificate instead
			VerifyConnection: func(s tls.ConnectionState) error {
				if !bytes.Equal(s.PeerCertificates[0].Raw, own().Certificate[0]) {
					return errors.New("the server's certificate differs from --tls-cert")
				}
				return nil
			},
		}},
		ErrorLog: slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelDebug), // the worker logs the same errors
	}
	server := &http.Server{Handler: proxy, ReadHeaderTimeout: 10 * time.Second}
	go func() { _ = server.Serve(ln) }() // returns when the server is closed
	return "http://" + ln.Addr().String(), server.Close, nil
}
