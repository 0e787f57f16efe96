package single

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdtest"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// writeCertificate replaces the files cert.pem and key.pem.
func writeCertificate(s *site.Site, commonName string, expires time.Time) (certFile, keyFile string) {
	cert, key := cmdtest.SelfSigned(s, commonName, expires)
	return s.WriteFile("cert.pem", cert), s.WriteFile("key.pem", key)
}

// awaitCertificate waits until a new connection to addr receives the certificate with this common name.
func awaitCertificate(s *site.Site, addr, commonName string) {
	s.Poll(addr+" serves the certificate "+commonName, func() bool {
		conn, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
		s.Must(err)
		defer conn.Close()
		return conn.ConnectionState().PeerCertificates[0].Subject.CommonName == commonName
	})
}

// tlsBearer sends requests over TLS with a token.
type tlsBearer struct {
	secret string
	*http.Transport
}

func (b tlsBearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Scheme = "https"
	r.Header.Set("Authorization", "Bearer "+b.secret)
	return b.Transport.RoundTrip(r)
}

func TestReloadKeepsWorkersConnected(t *testing.T) {
	t.Parallel()
	soaktest.SkipShort(t)
	s := site.New(t, site.QuickPolicy())
	tokens, logAddr := filepath.Join(s.LogDir, "tokens.json"), site.FreeAddress(t)
	create := func(name string) string {
		return strings.TrimSpace(s.MustRun("token", "create", name, "--role", "admin", "--file", tokens).Out)
	}
	root, old := create("root"), create("old")
	cert, key := writeCertificate(s, "first", time.Now().Add(time.Hour))
	args, address := s.ServeArgs()
	args[0] = "dev" // Its worker trusts the certificate.
	var err error
	s.Server, err = s.Group.Start("orchestrator", append(args, "--workers", "1", "--tokens", tokens, "--tls-cert", cert, "--tls-key", key,
		"--log-listen", logAddr, "--log-tls-cert", cert, "--log-tls-key", key)...)
	s.Must(err)
	_, err = s.Server.AwaitFile(t.Context(), address)
	s.Must(err)
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	defer transport.CloseIdleConnections()
	s.UseHTTPClient(&http.Client{Transport: tlsBearer{root, transport}})
	awaitMetrics := func(secret, text string) {
		s.Poll("/metrics responds with "+text, func() bool {
			res, err := (&http.Client{Transport: tlsBearer{secret, transport}}).Get(s.URL() + "/metrics")
			s.Must(err)
			defer res.Body.Close()
			body, err := io.ReadAll(res.Body)
			return err == nil && strings.Contains(string(body), text)
		})
	}
	s.AwaitEvent("the worker has connected", 0, []string{"WorkerConnected"}, func(*site.Event) bool { return true })

	expires := time.Now().Add(48 * time.Hour)
	writeCertificate(s, "second", expires)
	added := create("new")
	s.MustRun("token", "revoke", "--yes", "old", "--file", tokens)
	s.Server.Signal(syscall.SIGHUP)
	awaitCertificate(s, s.Addr, "second")
	awaitCertificate(s, logAddr, "second")
	awaitMetrics(old, "unknown bearer token")
	for _, listener := range []string{"api", "log"} {
		awaitMetrics(added, fmt.Sprintf("shardy_certificate_expiry_timestamp_seconds{listener=%q} %s\n", listener, strconv.FormatFloat(float64(expires.Unix()), 'g', -1, 64)))
	}

	s.WriteFile("tokens.json", []byte("[]"))
	awaitMetrics(added, `shardy_config_reload_failed{file="tokens"} 1`)
	awaitMetrics("", "a bearer token is required")

	var history string
	s.Poll("the reloads are recorded", func() bool {
		stream, err := s.Events.ReadEvents(t.Context(), &operatorv1.ReadEventsRequest{Types: []string{"ConfigReloaded", "WorkerDisconnected"}})
		s.Must(err)
		defer stream.Close()
		for history = ""; stream.Receive(); {
			for _, e := range stream.Msg().Events {
				history += e.Type + e.DataJson + "\n"
			}
		}
		return strings.Count(history, `"subject":"CN=second"`) == 2 && strings.Contains(history, `"added":["new"]`) && strings.Contains(history, `"removed":["old"]`)
	})
	if strings.Contains(history, "WorkerDisconnected") {
		t.Errorf("the worker was disconnected:\n%s", history)
	}
	awaitMetrics(root, `shardy_api_requests_total{code="ok",procedure="EventService/ReadEvents"}`)
	s.Stop()
	s.CheckLog()
}

func TestLogServerReloads(t *testing.T) {
	t.Parallel()
	soaktest.SkipShort(t)
	s := site.New(t, site.QuickPolicy())
	cert, key := writeCertificate(s, "first", time.Now().Add(time.Hour))
	ca, _ := cmdtest.SelfSigned(t, "old CA", time.Now().Add(time.Hour))
	p, _ := s.StartServer("log", "log", "serve", "--data-dir", s.Dir, "--listen", s.Addr, "--tls-cert", cert, "--tls-key", key,
		"--client-ca", s.WriteFile("ca.pem", ca), "--users", s.WriteFile("users.json", []byte(`[{"name": "ann", "role": "reader"}]`)))
	awaitLogged := func(text string) {
		s.Poll("the server logs "+text, func() bool { return strings.Contains(strings.Join(s.Group.LastLines("log", 20), "\n"), text) })
	}
	p.Signal(syscall.SIGHUP)
	awaitLogged("a reload was requested")
	writeCertificate(s, "second", time.Now().Add(time.Hour))
	ca, _ = cmdtest.SelfSigned(t, "new CA", time.Now().Add(time.Hour))
	s.WriteFile("ca.pem", ca)
	s.WriteFile("users.json", []byte(`[{"name": "bob", "role": "reader"}]`))
	awaitCertificate(s, s.Addr, "second")
	awaitLogged("added=bob removed=ann")
	awaitLogged(`added="CN=new CA" removed="CN=old CA"`)
	s.Must(p.Stop(t.Context()))
}
