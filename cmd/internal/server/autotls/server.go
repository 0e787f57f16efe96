package autotls

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/net/netutil"
	"golang.org/x/sync/errgroup"
)

const (
	// These limits apply to port 80, where every connection gets one short response.
	maxPlainConnections = 4096
	plainTimeout        = 5 * time.Second
	maxPlainHeaderBytes = 8 << 10
)

// A Server owns the two public ports of a domain, and its certificate. It is safe for concurrent use.
type Server struct {
	issuer        *issuer
	file          string // holds the certificate and its key
	logger        *slog.Logger
	plain, secure net.Listener
	unstored      []byte // the file's next content, or nil; only keepRenewed's goroutine uses it

	certificate atomic.Pointer[tls.Certificate]
	failure     atomic.Pointer[error] // nil unless the latest order has failed
}

// Listen binds the ports and reads the certificate that is stored in dir. accountSecret consists of 32 random bytes,
// which identify the account with the authority.
func Listen(ctx context.Context, cfg Config, dir string, accountSecret []byte, logger *slog.Logger) (*Server, error) {
	issuer, err := newIssuer(cfg, accountSecret)
	if err != nil {
		return nil, err
	}
	// The name covers the authority too, so that a staging server's certificate is not used in production.
	id := sha256.Sum256([]byte(cfg.Name + " " + cfg.Directory))
	s := &Server{
		issuer: issuer,
		file:   filepath.Join(dir, fmt.Sprintf("acme-%x.pem", id[:8])),
		logger: logger.With("domain", cfg.Name),
	}
	s.plain, err = bind(ctx, "--http-listen", cfg.HTTPListen)
	if err != nil {
		return nil, err
	}
	s.secure, err = bind(ctx, "--https-listen", cfg.HTTPSListen)
	if err != nil {
		return nil, errors.Join(err, s.plain.Close())
	}
	s.load()
	return s, nil
}

func bind(ctx context.Context, flag, address string) (net.Listener, error) {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err == nil {
		return listener, nil
	}
	remedy := "stop any other web server"
	if errors.Is(err, fs.ErrPermission) {
		remedy = "grant the capability CAP_NET_BIND_SERVICE"
	}
	return nil, fmt.Errorf("--domain: %w; %s, or set %s", err, remedy, flag)
}

// Close releases the ports, unless Serve has already done so.
func (s *Server) Close() {
	_ = s.plain.Close()
	_ = s.secure.Close()
}

// Certificate returns the current certificate, or nil if none has been obtained.
func (s *Server) Certificate() *tls.Certificate { return s.certificate.Load() }

func (s *Server) leaf() *x509.Certificate {
	if c := s.Certificate(); c != nil {
		return c.Leaf
	}
	return nil
}

// ErrExpired is the beginning of the error of CheckExpiry.
var ErrExpired = errors.New("the domain's certificate expired")

// CheckExpiry returns an error if the current certificate has expired. Anyone may see its text.
func (s *Server) CheckExpiry() error {
	if leaf := s.leaf(); leaf != nil && time.Now().After(leaf.NotAfter) {
		return fmt.Errorf("%w at %s", ErrExpired, leaf.NotAfter.UTC().Format(time.RFC3339))
	}
	return nil
}

// Warning returns an error if there is no valid certificate, or if the latest order has failed. It gives the cause, and
// is meant for operators.
func (s *Server) Warning() error {
	leaf := s.leaf()
	state := s.CheckExpiry()
	if leaf == nil {
		state = errors.New("the domain has no certificate yet")
	}
	failure := s.failure.Load()
	if failure == nil {
		return state
	}
	if state == nil {
		state = fmt.Errorf("the domain's certificate expires at %s, and was not renewed", leaf.NotAfter.UTC().Format(time.RFC3339))
	}
	return fmt.Errorf("%w: %w", state, *failure)
}

// Serve runs secure on the HTTPS port, redirects the HTTP port, and keeps the certificate current. It returns nil when
// ctx ends, and an error if a listener fails.
func (s *Server) Serve(ctx context.Context, secure *http.Server) error {
	// Scanners fail handshakes on a public port all day.
	secure.ErrorLog = slog.NewLogLogger(quietHandshakes{s.logger.Handler()}, slog.LevelWarn)
	secure.TLSConfig = &tls.Config{
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.Certificate(), nil },
		MinVersion:     tls.VersionTLS12,
	}
	plain := &http.Server{
		Handler:        http.HandlerFunc(s.servePlain),
		ReadTimeout:    plainTimeout,
		WriteTimeout:   plainTimeout,
		MaxHeaderBytes: maxPlainHeaderBytes,
		ErrorLog:       secure.ErrorLog,
	}
	plain.SetKeepAlivesEnabled(false)

	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return plain.Serve(netutil.LimitListener(s.plain, maxPlainConnections)) })
	group.Go(func() error { return secure.ServeTLS(s.secure, "", "") })
	s.keepRenewed(ctx)
	closeErr := errors.Join(plain.Close(), secure.Close())
	if err := group.Wait(); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve %s: %w", s.issuer.name, err)
	}
	return closeErr
}

// quietHandshakes drops net/http's reports of failed handshakes unless debugging is on.
type quietHandshakes struct{ slog.Handler }

func (h quietHandshakes) Handle(ctx context.Context, r slog.Record) error {
	if strings.HasPrefix(r.Message, "http: TLS handshake error") && !h.Enabled(ctx, slog.LevelDebug) {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

// servePlain answers on port 80. Probe depends on its status codes.
func (s *Server) servePlain(w http.ResponseWriter, r *http.Request) {
	origin := "https://" + s.issuer.name
	pending := s.issuer.challenge.Load()
	certificate := s.Certificate()
	failure := s.failure.Load()
	switch {
	case pending != nil && r.URL.Path == pending.HTTP01ResourcePath():
		_, _ = io.WriteString(w, pending.KeyAuthorization) // The authority reports a lost response.
	case r.Method != http.MethodGet && r.Method != http.MethodHead, r.Header.Get("Authorization") != "",
		!strings.HasPrefix(r.URL.Path, "/"):
		// An API client would follow a redirect silently, and keep sending its token unencrypted.
		http.Error(w, "use "+origin, http.StatusBadRequest)
	case certificate != nil && time.Now().Before(certificate.Leaf.NotAfter):
		http.Redirect(w, r, origin+r.URL.RequestURI(), http.StatusPermanentRedirect)
	case failure != nil && fromThisHost(r):
		http.Error(w, (*failure).Error(), http.StatusBadGateway)
	default:
		http.Error(w, "this site is waiting for its certificate", http.StatusServiceUnavailable)
	}
}

func fromThisHost(r *http.Request) bool {
	peer, _ := netip.ParseAddrPort(r.RemoteAddr)
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return peer.Addr().IsLoopback() || ok && local.AddrPort().Addr().Unmap() == peer.Addr()
}

// Probe asks a server on this host, at its HTTPListen address, whether it has a valid certificate. If it has none and
// its latest order has failed, the error gives the cause.
func Probe(ctx context.Context, address string) (bool, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/", nil)
	if err != nil {
		return false, err
	}
	res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return false, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusBadGateway {
		return res.StatusCode == http.StatusPermanentRedirect, nil
	}
	cause, err := io.ReadAll(io.LimitReader(res.Body, maxCauseBytes))
	return false, errors.Join(errors.New(strings.TrimSpace(string(cause))), err)
}
