package autotls

import (
	"crypto/x509"
	"errors"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

const (
	day = 24 * time.Hour

	// Let's Encrypt allows five failed challenges an hour, and five certificates a week for one name.
	challengeInterval = 15 * time.Minute
	issuanceInterval  = 36 * time.Hour

	// A certificate with less than shortLifetime is renewed after half of it, instead of two thirds.
	shortLifetime = 10 * day

	// adviceInterval is the default time between two requests for renewal information (RFC 9773).
	adviceInterval = 6 * time.Hour
)

// renewalTime returns the time at which a certificate is due. advised is the authority's suggestion, or zero.
func renewalTime(leaf *x509.Certificate, advised time.Time) time.Time {
	lifetime := leaf.NotAfter.Sub(leaf.NotBefore)
	remaining := lifetime / 3
	switch {
	case !advised.IsZero():
		// A suggestion that is wrong must not leave too little time for retries.
		remaining = min(max(leaf.NotAfter.Sub(advised), lifetime/4), lifetime)
	case lifetime < shortLifetime:
		remaining = lifetime / 2
	}
	return leaf.NotAfter.Add(-remaining)
}

// A schedule holds the state of the renewal of one certificate. With the zero value, nothing is postponed.
type schedule struct {
	advice     acme.RenewalInfo
	nextAdvice time.Time // when to ask for renewal information
	nextOrder  time.Time // the end of the pause after a failure

	// Each kind of failure has its own count, so that a long outage does not lengthen the pause after one refusal.
	outages, refusals, counted int
}

// due returns the time of the next order. leaf is nil if there is no certificate.
func (s *schedule) due(leaf *x509.Certificate) time.Time {
	if leaf == nil {
		return s.nextOrder
	}
	if at := renewalTime(leaf, s.advice.SelectedTime); at.After(s.nextOrder) {
		return at
	}
	return s.nextOrder
}

// noteAdvice records the answer to a request for renewal information, which is zero if the request has failed.
func (s *schedule) noteAdvice(advice acme.RenewalInfo, now time.Time) {
	// Every answer comes with a new random time. Drawing again within one window would favour its beginning.
	if advice.HasWindow() && !advice.SameWindow(s.advice) {
		s.advice = advice
	}
	delay := adviceInterval
	if advice.RetryAfter != nil {
		delay = min(max(advice.RetryAfter.Sub(now), time.Minute), day)
	}
	s.nextAdvice = now.Add(delay)
}

// noteFailure records a failed order, and returns the pause that follows it.
//
// Let's Encrypt suspends a name that keeps failing more than once a day. An authority that is unavailable counts
// nothing, so it is tried every hour.
func (s *schedule) noteFailure(err error, now time.Time) (delay time.Duration) {
	problem, answered := errors.AsType[acme.Problem](err)
	switch {
	case errors.Is(err, errIssued):
		delay = issuanceInterval
	case errors.Is(err, errCounted):
		delay = ctxtime.Backoff(challengeInterval, day, s.counted)
		s.counted++
	case answered && problem.Type != acme.ProblemTypeServerInternal:
		delay = ctxtime.Backoff(time.Second, day, s.refusals)
		s.refusals++
	default:
		delay = ctxtime.Backoff(time.Second, time.Hour, s.outages)
		s.outages++
	}
	if pause, ok := errors.AsType[*pauseError](err); ok {
		delay = max(delay, pause.delay)
	}
	s.nextOrder = now.Add(delay)
	return delay
}
