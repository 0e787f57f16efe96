// Package pool defines the pool entity: a named set of invited workers to which work can be
// restricted.
//
// A worker becomes a member by presenting an invitation, and stays one by its key until that
// invitation is revoked or the worker is removed. An invitation's expiry and its limit of uses only
// stop further workers from joining.
//
// The entity never sees an invitation's secret. The gateway compares the secret with the recorded
// hash, and sends a command only if they match.
package pool

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These errors refuse a command.
var (
	ErrInvalid   = errors.New("invalid pool request")
	ErrNotFound  = errors.New("no such pool")
	ErrExists    = errors.New("the pool already exists with other settings")
	ErrFull      = errors.New("the pool is full")
	ErrNotMember = errors.New("the worker is not a member of the pool")

	ErrNoInvitation = errors.New("no such invitation")
	ErrExpired      = errors.New("the invitation has expired")
	ErrUsed         = errors.New("the invitation has reached its limit of uses")
	ErrRevoked      = errors.New("the invitation was revoked")
	ErrRemoved      = errors.New("this worker was removed from the pool after the invitation was issued")
)

// These limits bound a pool's state.
const (
	MaxName        = 64   // bytes in the name of a pool, or of a tenant in its settings
	MaxText        = 1024 // bytes in a caller's name, a reason or a note
	MaxTenants     = 1024
	MaxMembers     = 100_000
	MaxInvitations = 100_000 // including those that have ended
	MaxValidS      = 10 * 366 * 24 * 3600
)

// State is the state of a pool. Evolve changes its maps in place, so a state must not be used after
// it has been evolved. The messages are shared with the log and must not be modified.
type State struct {
	ID        string // see ID
	Name      string // empty until the pool is created
	Settings  *eventv1.PoolSettings
	CreatedUs int64

	Invitations map[string]Invitation // by ID
	Members     map[[32]byte]Member   // by the worker's key

	// removed holds, for each key that was removed, the number of invitations that existed then.
	removed map[[32]byte]int
}

// An Invitation is the state of one invitation.
type Invitation struct {
	Issued  *eventv1.PoolInvitationIssued
	Number  int // the number of invitations that were issued before it
	Uses    uint32
	Revoked bool
}

// A Member is a worker that has joined a pool.
type Member struct {
	Invitation string // the ID of the invitation on which the membership depends
	JoinedUs   int64
}

// EntityType defines the pool entity. Its commands have no replies.
var EntityType = actors.EntityType[State]{
	Name:        actors.PoolType,
	Declaration: declaration,
	Zero:        func(id string) State { return State{ID: id} },
	Versions:    map[uint32]actors.DecideFunc[State]{1: decideWithoutSample, 6: Decide},
	Evolve:      Evolve,
}

// ID returns the entity ID of the pool with this name, which is the name's SHA-256 in hexadecimal.
func ID(name string) string {
	sum := sha256.Sum256([]byte(name))
	return hex.EncodeToString(sum[:])
}

// Address returns the address of the pool with this name.
func Address(name string) actors.Address { return actors.Address{Room: actors.PoolType, ID: ID(name)} }

// Has reports whether the worker with this key is a member.
func (s *State) Has(key []byte) bool {
	if len(key) != 32 {
		return false
	}
	_, ok := s.Members[[32]byte(key)]
	return ok
}

// Allows reports whether a tenant may restrict its work to the pool.
func (s *State) Allows(tenant string) bool {
	tenants := s.Settings.GetTenants()
	return len(tenants) == 0 || slices.Contains(tenants, tenant)
}

// Check returns the reason why no worker can join with the invitation at the given time, or nil.
func (i Invitation) Check(atUs int64) error {
	switch {
	case i.Issued == nil:
		return ErrNoInvitation
	case i.Revoked:
		return ErrRevoked
	case i.Issued.MaxUses > 0 && i.Uses >= i.Issued.MaxUses:
		return ErrUsed
	case atUs >= i.Issued.ExpiresUs:
		return ErrExpired
	}
	return nil
}

// IsExclusive reports whether the members of a pool take only its jobs. Those of an independent pool do, because their
// identity groups have no network: a member and an outsider on one machine could take all slots of an unrestricted job.
func IsExclusive(s *eventv1.PoolSettings) bool { return s.GetExclusive() || s.GetIndependent() }
