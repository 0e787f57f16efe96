package reload

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/gateway/written"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Certificate returns the source of a server's certificate and key. current is the pair in force, and
// install replaces it. The source refuses a new certificate that clients would refuse for its dates.
func Certificate(name, certFile, keyFile string, current tls.Certificate, install func(tls.Certificate) error) Source {
	return Source{Name: name, Files: []string{certFile, keyFile}, Load: func() (*eventv1.ConfigReloaded, error) {
		pair, err := written.KeyPair(certFile, keyFile)
		if err != nil {
			return nil, err
		}
		if slices.EqualFunc(pair.Certificate, current.Certificate, bytes.Equal) {
			return nil, nil
		}
		chain, err := ReadCertificates(certFile)
		if err != nil {
			return nil, err
		}
		if !slices.EqualFunc(chain, pair.Certificate, func(c *x509.Certificate, raw []byte) bool { return bytes.Equal(c.Raw, raw) }) {
			return nil, fmt.Errorf("%s changed while it was read", certFile)
		}
		leaf := chain[0]
		if now := time.Now(); now.Before(leaf.NotBefore) || now.After(leaf.NotAfter) {
			return nil, fmt.Errorf("%s is valid only from %s to %s", certFile, leaf.NotBefore.Format(time.RFC3339), leaf.NotAfter.Format(time.RFC3339))
		}
		if err := install(pair); err != nil {
			return nil, err
		}
		current = pair
		subject := cmp.Or(leaf.Subject.String(), strings.Join(leaf.DNSNames, ",")) // Some CAs leave the subject empty.
		return &eventv1.ConfigReloaded{Subject: recordable(subject), ExpiresUs: leaf.NotAfter.UnixMicro()}, nil
	}}
}

// ReadCertificates returns the certificates in a PEM file, of which there must be at least one. Unlike
// the standard library, it refuses a file that ends in the middle of one.
func ReadCertificates(name string) ([]*x509.Certificate, error) {
	data, err := written.PEM(name)
	if err != nil {
		return nil, err
	}
	all, err := parseCertificates(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return all, nil
}

func parseCertificates(data []byte) (all []*x509.Certificate, err error) {
	begun := bytes.Count(data, []byte("-----BEGIN CERTIFICATE-----"))
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	if len(all) == 0 || len(all) != begun {
		return nil, fmt.Errorf("want complete certificates in PEM format, but %d of %d are complete", len(all), begun)
	}
	return all, nil
}
