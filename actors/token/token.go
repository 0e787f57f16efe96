// Package token records the API tokens that admins create, and the revocations of these and of the
// tokens in token files. A deployment has one such entity, so that names are unique and so that two
// admins cannot revoke each other at the same time.
package token

import (
	"crypto/sha256"
	"errors"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Address is the address of the deployment's only token entity. Its ID is the SHA-256 of "api".
var Address = actors.Address{
	Room: actors.TokenType,
	ID:   "14c2529eb4498c5d1ffd6915d05bf58a91bdda796af59f41d480d11c099d0479",
}

// MaxTokens is the maximum number of recorded tokens that are not revoked.
const MaxTokens = 10_000

// AdminRole is the role of the tokens that may create and revoke tokens.
const AdminRole = "admin"

// These are the refusals of the entity.
var (
	ErrInvalid   = errors.New("invalid token")
	ErrExists    = errors.New("a token with this name exists")
	ErrNotFound  = errors.New("no token has this name")
	ErrTooMany   = errors.New("too many tokens")
	ErrLastAdmin = errors.New("no valid admin token would remain")
	// ErrStale asks the sender of a revocation to read the entity's stream and to try again.
	ErrStale = errors.New("another token was revoked at the same time")
)

// Hash is the SHA-256 of a token's secret.
type Hash = [sha256.Size]byte

// State holds the recorded tokens and revocations.
type State struct {
	Tokens      map[string]*eventv1.TokenCreated // by name; includes expired tokens, but no revoked ones
	Revoked     map[Hash]bool
	Revocations uint64 // number of TokenRevoked facts
}

// EntityType defines the token entity. Its commands have no reply.
var EntityType = actors.EntityType[State]{
	Name:        actors.TokenType,
	Declaration: declaration,
	Zero:        func(string) State { return Zero() },
	Versions:    map[uint32]actors.DecideFunc[State]{1: Decide},
	Evolve:      Evolve,
}

// Zero returns the state before the first fact.
func Zero() State {
	return State{Tokens: map[string]*eventv1.TokenCreated{}, Revoked: map[Hash]bool{}}
}

func expired(expiresUs, atUs int64) bool { return expiresUs != 0 && expiresUs <= atUs }
