package logserver

import (
	"crypto/tls"
	"crypto/x509"
	"time"

	"github.com/shardy-network/orchestrator/cmd/internal/server/reload"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Files names the files from which a server's configuration was read. Any of them may be empty.
type Files struct{ Users, TLSCert, TLSKey, ClientCA string }

// Files returns the files that Config reads.
func (f *Flags) Files() Files { return Files{f.users, f.tlsCert, f.tlsKey, f.clientCA} }

// access is the part of a server's configuration that can be reloaded.
type access struct {
	users []esdbserver.User
	tls   *tls.Config // nil without TLS
}

// change puts a modified copy of the server's access configuration in force.
func (s *Server) change(modify func(*access)) error {
	next := *s.access.Load()
	next.tls = next.tls.Clone()
	modify(&next)
	if err := s.server.SetAccess(next.users, next.tls); err != nil {
		return err
	}
	s.access.Store(&next)
	return nil
}

// CertificateExpiry returns when the server's certificate expires, or false if it has none.
func (s *Server) CertificateExpiry() (time.Time, bool) {
	c := s.access.Load().tls
	if c == nil || len(c.Certificates) == 0 || c.Certificates[0].Leaf == nil {
		return time.Time{}, false
	}
	return c.Certificates[0].Leaf.NotAfter, true
}

// Sources returns the settings to reload from the files with which the server was configured. One watcher
// must load all of them.
func (s *Server) Sources(f Files) (all []reload.Source) {
	if f.Users != "" {
		all = append(all, s.usersSource(f.Users))
	}
	c := s.access.Load().tls
	if c != nil && len(c.Certificates) > 0 && f.TLSCert != "" {
		all = append(all, reload.Certificate("log-certificate", f.TLSCert, f.TLSKey, c.Certificates[0], func(pair tls.Certificate) error {
			return s.change(func(a *access) { a.tls.Certificates = []tls.Certificate{pair} })
		}))
	}
	if c != nil && f.ClientCA != "" {
		all = append(all, s.clientCASource(f.ClientCA))
	}
	return all
}

func (s *Server) usersSource(name string) reload.Source {
	byName := func(users []esdbserver.User) map[string]esdbserver.User {
		m := map[string]esdbserver.User{}
		for _, u := range users {
			m[u.Name] = u
		}
		return m
	}
	return reload.Source{Name: "log-users", Files: []string{name}, Load: func() (*eventv1.ConfigReloaded, error) {
		users, err := readUsers(name)
		if err != nil {
			return nil, err
		}
		change := reload.Diff(byName(s.access.Load().users), byName(users))
		return change, s.change(func(a *access) { a.users = users })
	}}
}

func (s *Server) clientCASource(name string) reload.Source {
	var current map[string]string // the encoded certificates by subject, which a pool cannot list; set by the first Load
	return reload.Source{Name: "log-client-ca", Files: []string{name}, Load: func() (*eventv1.ConfigReloaded, error) {
		all, err := reload.ReadCertificates(name)
		if err != nil {
			return nil, err
		}
		pool, next := x509.NewCertPool(), map[string]string{}
		for _, c := range all {
			pool.AddCert(c)
			next[c.Subject.String()] += string(c.Raw)
		}
		var change *eventv1.ConfigReloaded
		if !pool.Equal(s.access.Load().tls.ClientCAs) {
			if err := s.change(func(a *access) { a.tls.ClientCAs = pool }); err != nil {
				return nil, err
			}
			change = reload.Diff(current, next)
		}
		current = next
		return change, nil
	}}
}
