// Package logserver lets commands serve an event log to other processes. It provides the flags that
// configure access, and starts and stops the server.
//
// A log that is reachable from other machines always requires authentication. The protocol itself
// is implemented by package events/esdbserver.
package logserver

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"

	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/events/esdbserver"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// ErrFlags is wrapped by errors that report inconsistent flags or an invalid file named by a flag.
var ErrFlags = errors.New("log server")

// Flags configure the log server's address and access control.
type Flags struct {
	Listen                    string
	users                     string
	tlsCert, tlsKey, clientCA string
	advertise                 string
	readOnly                  bool
}

// Register adds the flags to a flag set, with prefix prepended to their names.
func (f *Flags) Register(flags *pflag.FlagSet, prefix string) {
	flags.StringVar(&f.Listen, prefix+"listen", f.Listen, "host:port on which to serve the event log over the EventStoreDB gRPC protocol, for example 127.0.0.1:2113; must be a loopback address unless users are configured")
	flags.StringVar(&f.users, prefix+"users", "", "file with the log server's users (JSON: [{\"name\", \"hash\", \"role\"}]); the roles are reader, writer and cluster; create hashes with shardy log hash-password")
	flags.StringVar(&f.tlsCert, prefix+"tls-cert", "", "TLS certificate file of the log server (PEM)")
	flags.StringVar(&f.tlsKey, prefix+"tls-key", "", "TLS private key file of the log server (PEM)")
	flags.StringVar(&f.clientCA, prefix+"client-ca", "", "CA certificate file (PEM) for verifying client certificates; a client certificate's common name is its user name")
	flags.StringVar(&f.advertise, prefix+"advertise", "", "host:port that the log server advertises to clients (default: the listen address)")
	flags.BoolVar(&f.readOnly, prefix+"read-only", false, "reject all writes by the log server's clients")
}

// Config builds and validates the server configuration from the flags.
func (f *Flags) Config(logger *slog.Logger) (esdbserver.Config, error) {
	cfg := esdbserver.Config{ReadOnly: f.readOnly, Advertise: f.advertise, Logger: logger}
	if f.Listen == "" {
		if f.users != "" || f.tlsCert != "" || f.tlsKey != "" || f.clientCA != "" || f.advertise != "" || f.readOnly {
			return cfg, fmt.Errorf("%w: options are set, but there is no address to listen on", ErrFlags)
		}
		return cfg, nil
	}
	var err error
	if f.users != "" {
		if cfg.Users, err = readUsers(f.users); err != nil {
			return cfg, err
		}
	}
	if cfg.TLS, err = f.tls(); err != nil {
		return cfg, err
	}
	return cfg, cfg.Validate()
}

func (f *Flags) tls() (*tls.Config, error) {
	if f.tlsCert == "" && f.tlsKey == "" && f.clientCA == "" {
		return nil, nil
	}
	if f.tlsCert == "" || f.tlsKey == "" {
		return nil, fmt.Errorf("%w: TLS needs both a certificate and a key", ErrFlags)
	}
	pair, err := written.KeyPair(f.tlsCert, f.tlsKey)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrFlags, err)
	}
	cfg := &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
	if f.clientCA == "" {
		return cfg, nil
	}
	pem, err := written.PEM(f.clientCA)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrFlags, err)
	}
	cfg.ClientCAs = x509.NewCertPool()
	if !cfg.ClientCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%w: %s contains no certificate", ErrFlags, f.clientCA)
	}
	return cfg, nil
}

// A user is an entry of the users file.
type user struct {
	Name string `json:"name"`
	Hash string `json:"hash"` // empty if the user authenticates only by certificate
	Role string `json:"role"`
}

// maxUsersBytes is the maximum size of the users file.
const maxUsersBytes = 1 << 20

func readUsers(name string) ([]esdbserver.User, error) {
	data, err := written.File(name, maxUsersBytes)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrFlags, err)
	}
	var rows []user
	if err := written.JSON(data, &rows); err != nil {
		return nil, fmt.Errorf("%w: users %s: %w", ErrFlags, name, err)
	}
	if len(rows) == 0 {
		return nil, fmt.Errorf("%w: users %s: the file contains no users", ErrFlags, name)
	}
	users := make([]esdbserver.User, len(rows))
	for i, r := range rows {
		role, err := esdbserver.ParseRole(r.Role)
		if err != nil {
			return nil, fmt.Errorf("%w: users %s: %s: %w", ErrFlags, name, r.Name, err)
		}
		users[i] = esdbserver.User{Name: r.Name, Hash: r.Hash, Role: role}
	}
	return users, nil
}
