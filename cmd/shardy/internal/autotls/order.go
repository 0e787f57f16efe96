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
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/acme"
)

const (
	orderTimeout   = 2 * time.Minute
	requestTimeout = 30 * time.Second
	requestRetries = 5
)

// errCounted marks a failure after a challenge or an issuance has begun. Authorities allow only a few of those.
var errCounted = errors.New("the order failed")

// errIssued marks a failure although the authority has issued a certificate. Another one would fare no better.
var errIssued = errors.New("the new certificate is unsuitable")

// An issuer orders certificates, one at a time.
type issuer struct {
	name      string
	client    *acme.Client
	challenge atomic.Pointer[challenge] // nil unless one is pending
}

// A challenge is the response that the authority expects on port 80.
type challenge struct{ path, body string }

func newIssuer(cfg Config, accountSecret []byte) (*issuer, error) {
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), accountSecret)
	if err != nil {
		return nil, fmt.Errorf("the ACME account's key: %w", err)
	}
	client := &acme.Client{
		Key:          key,
		DirectoryURL: cfg.Directory,
		UserAgent:    "shardy",
		HTTPClient:   &http.Client{Timeout: requestTimeout},
		RetryBackoff: requestBackoff,
	}
	return &issuer{name: cfg.Name, client: client}, nil
}

// requestBackoff ends the library's retries early. By default they last until the order times out, which delays the
// report of the cause. If the authority asks for a pause, retryDelay observes it.
func requestBackoff(n int, _ *http.Request, res *http.Response) time.Duration {
	if n > requestRetries || res.StatusCode == http.StatusTooManyRequests || requestedDelay(res.Header) > 0 {
		return -1
	}
	return time.Duration(n) * 200 * time.Millisecond
}

// requestedDelay returns the pause that a Retry-After header asks for, or 0. The library parses that header only for
// a rate limit, but an overloaded authority sends it with other errors too.
func requestedDelay(header http.Header) time.Duration {
	delay, _ := acme.RateLimit(&acme.Error{ProblemType: "urn:ietf:params:acme:error:rateLimited", Header: header})
	return delay
}

// order returns a new private key and its certificate chain, as PEM.
func (i *issuer) order(ctx context.Context) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	_, err := i.client.Register(ctx, &acme.Account{}, acme.AcceptTOS)
	if err != nil && !errors.Is(err, acme.ErrAccountAlreadyExists) {
		return nil, fmt.Errorf("cannot register with the authority: %w", err)
	}
	order, err := i.client.AuthorizeOrder(ctx, acme.DomainIDs(i.name))
	if err != nil {
		return nil, fmt.Errorf("cannot place an order: %w", err)
	}
	for _, url := range order.AuthzURLs {
		if err := i.authorize(ctx, url); err != nil {
			return nil, fmt.Errorf("%w; check that %s points at this host and that port 80 is open: %w", errCounted, i.name, err)
		}
	}
	bundle, err := i.finalize(ctx, order)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errCounted, err)
	}
	return bundle, nil
}

func (i *issuer) authorize(ctx context.Context, url string) error {
	authorization, err := i.client.GetAuthorization(ctx, url)
	if err != nil || authorization.Status == acme.StatusValid {
		return err
	}
	n := slices.IndexFunc(authorization.Challenges, func(c *acme.Challenge) bool { return c.Type == "http-01" })
	if n < 0 {
		return errors.New("the authority offers no http-01 challenge")
	}
	offered := authorization.Challenges[n]
	body, err := i.client.HTTP01ChallengeResponse(offered.Token)
	if err != nil {
		return err
	}
	i.challenge.Store(&challenge{path: i.client.HTTP01ChallengePath(offered.Token), body: body})
	defer i.challenge.Store(nil)
	if _, err := i.client.Accept(ctx, offered); err != nil {
		return err
	}
	_, err = i.client.WaitAuthorization(ctx, url)
	return err
}

func (i *issuer) finalize(ctx context.Context, order *acme.Order) ([]byte, error) {
	if _, err := i.client.WaitOrder(ctx, order.URI); err != nil {
		return nil, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	encodedKey, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{i.name}}, key)
	if err != nil {
		return nil, err
	}
	chain, _, err := i.client.CreateCertFromOrder(ctx, order, request, true)
	if err != nil {
		return nil, err
	}
	bundle := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encodedKey})
	for _, certificate := range chain {
		bundle = append(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})...)
	}
	return bundle, nil
}
