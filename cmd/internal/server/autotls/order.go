package autotls

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"
)

const (
	orderTimeout   = 2 * time.Minute
	requestTimeout = 30 * time.Second
)

// errCounted marks a failure after a challenge or an issuance has begun. Authorities allow only a few of those.
var errCounted = errors.New("the order failed")

// errIssued marks a failure although the authority has issued a certificate. Another one would fare no better.
var errIssued = errors.New("the new certificate is unsuitable")

// An issuer orders certificates, one at a time.
type issuer struct {
	name       string
	directory  string
	accountKey *ecdsa.PrivateKey
	transport  http.RoundTripper
	challenge  atomic.Pointer[acme.Challenge] // nil unless one is pending
}

func newIssuer(cfg Config, accountSecret []byte) (*issuer, error) {
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), accountSecret)
	if err != nil {
		return nil, fmt.Errorf("the ACME account's key: %w", err)
	}
	return &issuer{name: cfg.Name, directory: cfg.Directory, accountKey: key, transport: http.DefaultTransport}, nil
}

// newClient returns a client for one order or query.
func (i *issuer) newClient() *acme.Client {
	return &acme.Client{
		Directory:  i.directory,
		UserAgent:  "shardy",
		HTTPClient: &http.Client{Timeout: requestTimeout, Transport: &pausingTransport{next: i.transport}},
	}
}

// order returns a new private key and its certificate chain, as PEM. If replaces is not nil, the order names it as its
// predecessor, which exempts it from the limits of Let's Encrypt.
func (i *issuer) order(ctx context.Context, replaces *x509.Certificate) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	a := &attempt{issuer: i}
	client := acmez.Client{Client: i.newClient(), ChallengeSolvers: map[string]acmez.Solver{acme.ChallengeTypeHTTP01: a}}
	// If the key already has an account, the authority returns that one.
	account, err := client.NewAccount(ctx, acme.Account{PrivateKey: i.accountKey, TermsOfServiceAgreed: true})
	if err != nil {
		return nil, fmt.Errorf("cannot register with the authority: %w", err)
	}
	params := acmez.OrderParameters{
		Account:     account,
		Identifiers: []acme.Identifier{{Type: "dns", Value: i.name}},
		CSR:         a,
		Replaces:    replaces,
	}
	chains, err := client.ObtainCertificate(ctx, params)
	if err != nil && a.stage == placing && replaces != nil {
		// The authority refuses a predecessor that another account has ordered, as after a move to a new host.
		params.Replaces = nil
		chains, err = client.ObtainCertificate(ctx, params)
	}
	switch {
	case err == nil && len(chains) == 0:
		return nil, fmt.Errorf("%w: the authority has sent no chain", errIssued)
	case err == nil:
		return append(a.keyPEM, chains[0].ChainPEM...), nil
	case a.stage == placing:
		return nil, fmt.Errorf("cannot place an order: %w", err)
	case a.stage == validating:
		return nil, fmt.Errorf("%w; check that %s points at this host and that port 80 is open: %w", errCounted, i.name, err)
	}
	return nil, fmt.Errorf("%w: %w", errCounted, err)
}

// A stage says how far an order has come. An order skips validating if the account has recently passed a challenge.
type stage int

const (
	placing stage = iota
	validating
	finalizing
)

// An attempt supplies the challenge's response and the key for one order. The library calls it on one goroutine.
type attempt struct {
	issuer *issuer
	stage  stage
	keyPEM []byte
}

// Present implements acmez.Solver.
func (a *attempt) Present(_ context.Context, challenge acme.Challenge) error {
	a.stage = validating
	a.issuer.challenge.Store(&challenge)
	return nil
}

// CleanUp implements acmez.Solver.
func (a *attempt) CleanUp(context.Context, acme.Challenge) error {
	a.issuer.challenge.Store(nil)
	return nil
}

// CSR implements acmez.CSRSource.
func (a *attempt) CSR(context.Context, []acme.Identifier) (*x509.CertificateRequest, error) {
	a.stage = finalizing
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	encoded, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	a.keyPEM = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encoded})
	return acmez.NewCSR(key, []string{a.issuer.name})
}
