package orchestrator

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"strconv"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/redact"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
)

// ClusterConfig says how processes that share a log meet.
type ClusterConfig struct {
	// Secrets are the same in all of them.
	Secrets *identity.Cluster
	// Listen is the host:port where other processes are met. Default 127.0.0.1:0.
	Listen string
	// Announce is the host:port that they are told. Default: what is listened on.
	Announce string
	// URL of this process's API and worker door, as clients and workers are told. Default: see PublicURL.
	URL string
	// Lean processes keep no read model and no tree of the log: others answer lists, screens and proofs for them.
	Lean bool
}

func (c ClusterConfig) withDefaults() ClusterConfig {
	c.Listen = cmp.Or(c.Listen, "127.0.0.1:0")
	return c
}

// validate checks a cluster's part of a configuration whose defaults are not filled in: what the processes share must be
// named.
func (c ClusterConfig) validate(whole Config) error {
	c = c.withDefaults()
	switch {
	case c.Secrets == nil:
		return fmt.Errorf("%w: a cluster needs its secrets", ErrConfig)
	case whole.LogURL == "":
		return fmt.Errorf("%w: a cluster needs a log that all its processes share (--log)", ErrConfig)
	case whole.DataDir == "":
		return fmt.Errorf("%w: a cluster needs a data folder for each process (--data-dir)", ErrConfig)
	case whole.BlobURL == "" || whole.BlobURL == memoryBlobs:
		return fmt.Errorf("%w: a cluster needs a bucket or folder that all its processes share (--blob-url)", ErrConfig)
	case whole.Node == "" || whole.Node == defaultNode:
		return fmt.Errorf("%w: in a cluster each process needs a name of its own (--node)", ErrConfig)
	case c.Lean && whole.Mesh != nil:
		return fmt.Errorf("%w: who speaks for the cluster on the ledger (--mesh) needs the log's tree, which a lean process does not keep", ErrConfig)
	}
	host, _, err := splitAddress(c.Listen)
	if err != nil {
		return fmt.Errorf("%w: where the cluster listens: %w", ErrConfig, err)
	}
	if c.Announce == "" && unspecified(host) {
		return fmt.Errorf("%w: listening on %s, a process must say where others reach it (--cluster-announce)", ErrConfig, c.Listen)
	}
	if c.Announce != "" {
		host, port, err := splitAddress(c.Announce)
		if err == nil && (unspecified(host) || port == 0) {
			err = fmt.Errorf("%q: nobody can be reached there", c.Announce)
		}
		if err != nil {
			return fmt.Errorf("%w: what the cluster is told: %w", ErrConfig, err)
		}
	}
	if c.URL != "" {
		u, err := url.Parse(c.URL)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
			return fmt.Errorf("%w: API URL %q: want http://host:port", ErrConfig, redact.Passwords(c.URL))
		}
		if _, ok := u.User.Password(); ok {
			return fmt.Errorf("%w: API URL %q is stored in the log and sent to every worker: remove its password", ErrConfig, u.Redacted())
		}
	}
	return nil
}

// PublicURL is where clients and workers reach a process whose API is served on an address, with TLS or without. Unless the
// operator has said it, the host is the one that other processes are told when the API listens on all.
func (c ClusterConfig) PublicURL(served string, tls bool) string {
	if c.URL != "" {
		return c.URL
	}
	host, port, err := net.SplitHostPort(served)
	if err != nil {
		return ""
	}
	if unspecified(host) {
		if announced, _, err := net.SplitHostPort(cmp.Or(c.Announce, c.withDefaults().Listen)); err == nil {
			host = announced
		}
	}
	scheme := "http"
	if tls {
		scheme = "https"
	}
	return scheme + "://" + net.JoinHostPort(host, port)
}

func splitAddress(address string) (host string, port uint64, err error) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, fmt.Errorf("%q: want host:port", address)
	}
	if port, err = strconv.ParseUint(text, 10, 16); err != nil {
		return "", 0, fmt.Errorf("%q: the port is a number up to 65535", address)
	}
	return host, port, nil
}

// unspecified reports a host that means every address of the machine.
func unspecified(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || ip != nil && ip.IsUnspecified()
}
