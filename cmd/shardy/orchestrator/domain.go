package orchestrator

import (
	"context"
	"errors"
	"net"
	"net/http"

	"github.com/shardy-network/orchestrator/cmd/internal/server/autotls"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/gateway/download"
	"github.com/shardy-network/orchestrator/gateway/operator"
)

// acmeKey is the file in the data directory that holds the key of the ACME account.
const acmeKey = "acme.key"

func (c Config) validateDomain() error {
	if c.Domain.Name == "" {
		return nil
	}
	host, _, _ := net.SplitHostPort(c.Listen)
	switch {
	case len(c.Tokens) == 0:
		return errors.New("--domain makes the orchestrator public, so it requires --tokens; " +
			"create the file with \"shardy token create root --role admin --file FILE\"")
	case c.DataDir == "":
		return errors.New("--domain requires --data-dir, because authorities limit how often they issue a certificate")
	case c.TLSCert != "":
		return errors.New("--domain obtains its own certificate; remove --tls-cert and --tls-key")
	case c.Cluster != nil:
		return errors.New("--domain cannot be used in a cluster, because a challenge may reach another member; use a proxy or --tls-cert")
	case host != "localhost" && !net.ParseIP(host).IsLoopback():
		return errors.New("with --domain, --listen is unencrypted and must be a loopback address; set the public one with --https-listen")
	}
	return c.Domain.Validate()
}

// listenOnDomain binds the public ports of the domain, if there is one.
func (o *Orchestrator) listenOnDomain(ctx context.Context) error {
	if o.cfg.Domain.Name == "" {
		return nil
	}
	secret, err := identity.Secret(o.cfg.DataDir, acmeKey)
	if err != nil {
		return err
	}
	o.domain, err = autotls.Listen(ctx, o.cfg.Domain, o.cfg.DataDir, secret, o.cfg.Logger)
	if err != nil {
		return err
	}
	o.closers.add(func() error { o.domain.Close(); return nil })
	return nil
}

// newServer returns a server for the listen address or for the domain.
func newServer(routes http.Handler) *http.Server {
	server := operator.NewServer(routes)
	server.ConnContext = download.ConnContext
	return server
}
