package orchestrator

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"strconv"

	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/events/safetext"
)

// ClusterConfig configures a cluster, which is a group of processes that share one log.
type ClusterConfig struct {
	// Secrets must be the same in all members.
	Secrets *identity.Cluster
	// Listen is the host:port on which to listen for other members. The default is 127.0.0.1:0.
	Listen string
	// Announce is the host:port advertised to other members. The default is the listen address.
	Announce string
	// URL is the address of this process's API and worker gateway, as advertised to clients and
	// workers. See PublicURL for the default.
	URL string
	// Lean disables the read model and the log's Merkle tree in this process, which then follows only
	// a small part of the log. Other members serve lists, the dashboard and proofs on its behalf.
	Lean bool
}

func (c ClusterConfig) withDefaults() ClusterConfig {
	c.Listen = cmp.Or(c.Listen, "127.0.0.1:0")
	return c
}

// validate checks the cluster configuration within the orchestrator configuration whole. The caller
// must pass whole without its defaults applied, because the log and the bucket that the members
// share have to be named explicitly.
func (c ClusterConfig) validate(whole Config) error {
	c = c.withDefaults()
	switch {
	case c.Secrets == nil:
		return fmt.Errorf("%w: a cluster requires its secrets", ErrConfig)
	case whole.LogURL == "":
		return fmt.Errorf("%w: a cluster requires a log that all its processes share (--log)", ErrConfig)
	case whole.DataDir == "":
		return fmt.Errorf("%w: a cluster requires a data directory for each process (--data-dir)", ErrConfig)
	case whole.BlobURL == "" || whole.BlobURL == memoryBlobs:
		return fmt.Errorf("%w: a cluster requires a bucket or directory that all its processes share (--blob-url)", ErrConfig)
	case whole.Node == "" || whole.Node == defaultNode:
		return fmt.Errorf("%w: each process of a cluster requires a unique name (--node)", ErrConfig)
	case c.Lean && whole.Mesh != nil:
		return fmt.Errorf("%w: --mesh cannot be combined with --lean: the ledger node needs the log's Merkle tree, which a lean process does not keep", ErrConfig)
	}
	host, _, err := splitAddress(c.Listen)
	if err != nil {
		return fmt.Errorf("%w: cluster listen address: %w", ErrConfig, err)
	}
	if c.Announce == "" && unspecified(host) {
		return fmt.Errorf("%w: %s is a wildcard address; set the address at which other members can reach this process (--cluster-announce)", ErrConfig, c.Listen)
	}
	if c.Announce != "" {
		host, port, err := splitAddress(c.Announce)
		if err == nil && (unspecified(host) || port == 0) {
			err = fmt.Errorf("%q is unreachable: want a specific host and a non-zero port", c.Announce)
		}
		if err != nil {
			return fmt.Errorf("%w: cluster announce address: %w", ErrConfig, err)
		}
	}
	if c.URL != "" {
		u, err := url.Parse(c.URL)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
			return fmt.Errorf("%w: API URL %q: want http://host:port", ErrConfig, safetext.RedactPasswords(c.URL))
		}
		if _, ok := u.User.Password(); ok {
			return fmt.Errorf("%w: API URL %q is stored in the log and sent to every worker: remove its password",
				ErrConfig, u.Redacted())
		}
	}
	return nil
}

// PublicURL returns the URL at which clients and workers reach a process whose API listens on
// served. If c.URL is set, it is returned unchanged. If the API listens on all interfaces, the host
// is the one advertised to other members.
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
		return "", 0, fmt.Errorf("%q: the port must be a number up to 65535", address)
	}
	return host, port, nil
}

// unspecified reports whether host is a wildcard for all of the machine's addresses.
func unspecified(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || ip != nil && ip.IsUnspecified()
}
