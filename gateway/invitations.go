package gateway

import (
	"context"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"log/slog"
	"time"

	"golang.org/x/time/rate"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/gateway/wire"
	"github.com/shardy-network/orchestrator/projections/pools"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// poolReadsPerSecond limits the reads of the log that invitations cause before they are known to be genuine.
const poolReadsPerSecond = 20

// invitations enrols the workers that present an invitation to a pool. It is safe for concurrent use.
type invitations struct {
	ctx       context.Context // ends the reads of the log
	timeout   time.Duration   // of one such read
	pools     *pools.Directory
	commands  *commandSender
	clustered bool
	log       *slog.Logger
	poolReads *rate.Limiter // see poolReadsPerSecond
}

// redeem returns the membership that an invitation gives a worker, and enrols the worker if necessary. A member keeps
// its membership if the invitation that it presents is refused. After a temporary failure it must try again, because
// the operator may be about to revoke the invitation that the new one replaces.
func (iv *invitations) redeem(key []byte, text string) (pools.Membership, error) {
	name, sum, err := pool.ParseInvitation(text)
	if err != nil {
		return pools.Membership{}, invitationError("%s", err)
	}
	enrol, err := iv.check(name, sum, key)
	if errors.Is(err, pool.ErrNoInvitation) && iv.clustered {
		// Another member may have issued the invitation a moment ago, so the pool is read again. Anyone can present
		// an unknown invitation, which is why these reads are limited.
		if !iv.poolReads.Allow() || iv.loadPool(name) != nil {
			return pools.Membership{}, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_RATE,
				"the invitation cannot be checked now; try again later")
		}
		enrol, err = iv.check(name, sum, key)
	}
	if enrol != nil {
		if _, err = iv.commands.execute(pool.Address(name), enrol); err == nil || !temporary(err) {
			err = errors.Join(err, iv.loadPool(name))
		}
	}
	m := iv.pools.In(name, key)
	switch {
	case err != nil && (temporary(err) || errors.Is(err, context.Canceled)):
		iv.log.Error("cannot enrol a worker", "pool", name, "error", err)
		return pools.Membership{}, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE, "try again later")
	case m.Pool != "":
		if err != nil {
			iv.log.Warn("a member's new invitation is refused, so its membership still depends on the earlier one",
				"pool", name, "worker", hex.EncodeToString(key), "error", err)
		}
		return m, nil
	case err == nil: // The membership has already ended.
		err = pool.ErrRevoked
	}
	return m, invitationError("cannot join pool %s: %s; ask the operator for a new invitation", name, err)
}

// check returns the command that enrols the worker, or nil if there is nothing to record. It decides the command on
// the directory's state, so that a refused invitation never reaches the pool's entity.
func (iv *invitations) check(name string, sum [32]byte, key []byte) (enrol *eventv1.Command, err error) {
	id := pool.InvitationID(sum)
	cmd := &eventv1.Command{
		AtUs: time.Now().UnixMicro(),
		Kind: &eventv1.Command_EnrolWorker{EnrolWorker: &eventv1.EnrolWorker{Worker: key, Invitation: id}},
	}
	d, err := actors.Decision{}, pool.ErrNoInvitation // An unknown pool looks the same as a wrong secret.
	iv.pools.View(name, func(s *pool.State) {
		if subtle.ConstantTimeCompare(s.Invitations[id].Issued.GetSha256(), sum[:]) == 1 {
			d, err = pool.Decide(*s, cmd)
		}
	})
	if len(d.Facts) == 0 {
		return nil, err
	}
	return cmd, nil
}

func (iv *invitations) loadPool(name string) error {
	ctx, cancel := context.WithTimeout(iv.ctx, iv.timeout)
	defer cancel()
	return iv.pools.Load(ctx, name)
}
