package autotls

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"golang.org/x/crypto/acme"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/events/x/backoff"
	"github.com/shardy-network/orchestrator/gateway/written"
)

const (
	// Let's Encrypt allows five failed challenges an hour, and five certificates a week for one name.
	challengeInterval = 15 * time.Minute
	issuanceInterval  = 36 * time.Hour

	// checkInterval is the time between looks at the wall clock, because timers stop while the machine is suspended.
	// It is also the time between attempts to store a certificate.
	checkInterval = time.Minute
)

// renewalTime returns the time at which a third of the certificate's lifetime remains.
func renewalTime(leaf *x509.Certificate) time.Time {
	return leaf.NotAfter.Add(-leaf.NotAfter.Sub(leaf.NotBefore) / 3)
}

// retryDelay returns the pause after a failed order, given the number of failures before it.
func retryDelay(err error, failures int) time.Duration {
	if errors.Is(err, errIssued) {
		return issuanceInterval
	}
	first := time.Second
	if errors.Is(err, errCounted) {
		first = challengeInterval
	}
	delay := backoff.Delay(first, time.Hour, failures)
	if problem, ok := errors.AsType[*acme.Error](err); ok {
		delay = max(delay, min(requestedDelay(problem.Header), issuanceInterval))
	}
	return delay
}

// load puts the stored certificate in force, if there is one.
func (s *Server) load() {
	pair, err := written.KeyPair(s.file, s.file)
	if err == nil {
		s.certificate.Store(&pair)
	} else if !errors.Is(err, fs.ErrNotExist) {
		s.logger.Warn("cannot read the stored certificate, so a new one is ordered", "error", err)
	}
}

// store writes the certificate to its file, unless it is already there.
func (s *Server) store() {
	if s.unstored == nil {
		return
	}
	if err := durable.Replace(s.file, s.unstored); err != nil {
		s.logger.Error("cannot store the new certificate yet, so a restart would order another", "error", err)
		return
	}
	s.unstored = nil
}

// keepRenewed orders a certificate whenever one is due, until ctx ends.
func (s *Server) keepRenewed(ctx context.Context) {
	for failures := 0; ctx.Err() == nil; {
		if c := s.Certificate(); c != nil && time.Now().Before(renewalTime(c.Leaf)) {
			_ = ctxtime.Sleep(ctx, min(time.Until(renewalTime(c.Leaf)), checkInterval))
			s.store()
			continue
		}
		err := s.renew(ctx)
		if err == nil || ctx.Err() != nil {
			s.failure.Store(nil)
			failures = 0
			continue
		}
		delay := retryDelay(err, failures)
		failures++
		s.failure.Store(&err)
		s.logger.Error("cannot obtain a certificate", "error", err, "retry_in", delay.String())
		_ = ctxtime.Sleep(ctx, delay)
	}
}

func (s *Server) renew(ctx context.Context) error {
	bundle, err := s.issuer.order(ctx)
	if err != nil {
		return err
	}
	return s.install(bundle)
}

// install puts a newly issued certificate in force, even if it cannot be stored.
func (s *Server) install(bundle []byte) error {
	pair, err := tls.X509KeyPair(bundle, bundle)
	if err == nil {
		err = pair.Leaf.VerifyHostname(s.issuer.name)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errIssued, err)
	}
	s.unstored = bundle
	s.store()
	s.certificate.Store(&pair)
	if time.Now().After(renewalTime(pair.Leaf)) {
		return fmt.Errorf("%w: it is already due for renewal; check this host's clock", errIssued)
	}
	s.logger.Info("obtained a certificate", "expires", pair.Leaf.NotAfter)
	return nil
}
