package autotls

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// checkInterval is the time between looks at the wall clock, because timers stop while the machine is suspended. It is
// also the time between attempts to store a certificate.
const checkInterval = time.Minute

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
	var plan schedule
	for ctx.Err() == nil {
		leaf := s.leaf()
		if leaf != nil && time.Now().Before(leaf.NotAfter) && !time.Now().Before(plan.nextAdvice) {
			plan.noteAdvice(s.askAdvice(ctx, leaf), time.Now())
		}
		if wait := time.Until(plan.due(leaf)); wait > 0 {
			_ = ctxtime.Sleep(ctx, min(wait, checkInterval))
			s.store()
			continue
		}
		err := s.renew(ctx, plan.advice)
		if s.leaf() != leaf {
			// The first request waits, so that an authority that calls every certificate due causes no flood of orders.
			plan = schedule{nextAdvice: time.Now().Add(adviceInterval)}
		}
		if err == nil || ctx.Err() != nil {
			s.failure.Store(nil)
			continue
		}
		delay := plan.noteFailure(err, time.Now())
		s.failure.Store(&err)
		s.logger.Error("cannot obtain a certificate", "error", err, "retry_in", delay.String())
	}
}

// askAdvice returns the authority's renewal information for a certificate, or the zero value.
func (s *Server) askAdvice(ctx context.Context, leaf *x509.Certificate) acme.RenewalInfo {
	advice, err := s.issuer.newClient().GetRenewalInfo(ctx, leaf)
	if err != nil && !errors.Is(err, acme.ErrUnsupported) && ctx.Err() == nil {
		s.logger.Warn("cannot ask the authority when to renew the certificate", "error", err)
	}
	return advice
}

func (s *Server) renew(ctx context.Context, advice acme.RenewalInfo) error {
	var replaces *x509.Certificate
	if advice.HasWindow() { // Only an authority that gives advice knows about predecessors.
		replaces = s.leaf()
	}
	bundle, err := s.issuer.order(ctx, replaces)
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
	if time.Now().After(renewalTime(pair.Leaf, time.Time{})) {
		return fmt.Errorf("%w: it is already due for renewal; check this host's clock", errIssued)
	}
	s.logger.Info("obtained a certificate", "expires", pair.Leaf.NotAfter)
	return nil
}
