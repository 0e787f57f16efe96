package worker

import (
	"crypto/ed25519"
	"fmt"
	"math"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrInvalid}, args...)...)
}

func checkTime(atUs int64) error {
	if atUs < 0 || atUs > math.MaxInt64/2 {
		return malformed("at_us %d is out of range", atUs)
	}
	return nil
}

func checkText(name, text string, limit int) error {
	if len(text) > limit || !utf8.ValidString(text) {
		return malformed("%s: want at most %d bytes of UTF-8", name, limit)
	}
	return nil
}

func (s *State) checkConnect(c *eventv1.ConnectWorker) error {
	switch {
	case len(c.Key) != ed25519.PublicKeySize:
		return malformed("key: want %d bytes, got %d", ed25519.PublicKeySize, len(c.Key))
	case !s.hasKey(c.Key):
		return malformed("key: belongs to another worker")
	case len(c.Owner) != 0 && len(c.Owner) != ed25519.PublicKeySize:
		return malformed("owner: want %d bytes, got %d", ed25519.PublicKeySize, len(c.Owner))
	case len(c.Session) != SessionSize:
		return malformed("session: want %d bytes, got %d", SessionSize, len(c.Session))
	}
	if err := checkText("group", c.Group, MaxGroup); err != nil {
		return err
	}
	return checkText("node", c.Node, MaxNode)
}

func checkChallenge(c *eventv1.RecordChallenge) error {
	switch {
	case c.Kind == eventv1.ChallengeKind_CHALLENGE_KIND_UNSPECIFIED || eventv1.ChallengeKind_name[int32(c.Kind)] == "":
		return malformed("challenge kind %d is unknown", c.Kind)
	case len(c.Nonce) == 0 || len(c.Nonce) > MaxNonce:
		return malformed("nonce: want 1 to %d bytes, got %d", MaxNonce, len(c.Nonce))
	case eventv1.RejectionReason_name[int32(c.Failure)] == "":
		return malformed("failure reason %d is unknown", c.Failure)
	case c.ProofTtlS > MaxProofTTL:
		return malformed("proof_ttl_s %d: want at most %d", c.ProofTtlS, MaxProofTTL)
	}
	if err := checkText("detail", c.Detail, MaxReason); err != nil {
		return err
	}
	if c.Failure == eventv1.RejectionReason_REJECTION_REASON_UNSPECIFIED && (c.Work == 0 || c.ElapsedUs == 0) {
		return malformed("work %d in %d us: both must be positive for a passed challenge", c.Work, c.ElapsedUs)
	}
	return nil
}

func checkWork(c *eventv1.RecordWork) error {
	for _, job := range c.OutvotedIn {
		if events.CheckEntityID(job) != nil {
			return malformed("outvoted_in: must list the ids of jobs")
		}
	}
	return checkTime(c.FailedAtUs)
}
