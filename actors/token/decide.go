package token

import (
	"bytes"
	"crypto/sha256"
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Decide handles a command. The API defines the valid names, roles and tenants, and checks them.
func Decide(s State, cmd *eventv1.Command) (d actors.Decision, err error) {
	switch k := cmd.GetKind().(type) {
	case *eventv1.Command_CreateToken:
		d.Facts, err = create(s, k.CreateToken, cmd.AtUs)
	case *eventv1.Command_RevokeToken:
		d.Facts, err = revoke(s, k.RevokeToken, cmd.AtUs)
	default:
		err = fmt.Errorf("token: %w: %T", actors.ErrUnknownCommand, k)
	}
	return d, err
}

func create(s State, c *eventv1.CreateToken, atUs int64) ([]events.Fact, error) {
	old := s.Tokens[c.GetName()]
	switch {
	case c.GetName() == "" || c.Role == "" || len(c.TokenSha256) != sha256.Size:
		return nil, fmt.Errorf("%w: it needs a name, a role and the SHA-256 of its secret", ErrInvalid)
	case old != nil && bytes.Equal(old.TokenSha256, c.TokenSha256):
		return nil, nil
	case s.Revoked[Hash(c.TokenSha256)]:
		return nil, fmt.Errorf("%w: its secret was revoked", ErrInvalid)
	case expired(c.ExpiresUs, atUs):
		return nil, fmt.Errorf("%w: its expiry is in the past", ErrInvalid)
	case old != nil && !expired(old.ExpiresUs, atUs):
		return nil, fmt.Errorf("%w: revoke %q first, or choose another name", ErrExists, c.Name)
	case old == nil && len(s.Tokens) >= MaxTokens:
		return nil, fmt.Errorf("%w: the limit is %d; revoke those that are expired or unused", ErrTooMany, MaxTokens)
	}
	return []events.Fact{&eventv1.TokenCreated{
		Name:        c.Name,
		TokenSha256: c.TokenSha256,
		Role:        c.Role,
		Tenants:     c.Tenants,
		ExpiresUs:   c.ExpiresUs,
		By:          c.By,
		AtUs:        atUs,
	}}, nil
}

func revoke(s State, c *eventv1.RevokeToken, atUs int64) (facts []events.Fact, err error) {
	recorded := s.Tokens[c.GetName()]
	inFile := c.GetFileSha256()
	switch {
	case len(inFile) != 0 && len(inFile) != sha256.Size:
		return nil, fmt.Errorf("%w: the hash is not a SHA-256", ErrInvalid)
	case recorded == nil && len(inFile) == 0:
		return nil, fmt.Errorf("%w: %q", ErrNotFound, c.GetName())
	case recorded == nil && s.Revoked[Hash(inFile)]:
		return nil, nil
	case c.Revocations != s.Revocations: // FileAdmins may count a token that has been revoked since.
		return nil, ErrStale
	case c.FileAdmins == 0 && !hasOtherAdmin(s, c.Name, atUs):
		return nil, fmt.Errorf("%w: create another one before you revoke %q", ErrLastAdmin, c.Name)
	}
	add := func(hash []byte) {
		facts = append(facts, &eventv1.TokenRevoked{Name: c.Name, TokenSha256: hash, By: c.By, Reason: c.Reason, AtUs: atUs})
	}
	if recorded != nil {
		add(recorded.TokenSha256)
	}
	if len(inFile) > 0 && !s.Revoked[Hash(inFile)] && !bytes.Equal(inFile, recorded.GetTokenSha256()) {
		add(inFile)
	}
	return facts, nil
}

func hasOtherAdmin(s State, name string, atUs int64) bool {
	for _, t := range s.Tokens {
		// A file may list the secret of a recorded token under another name, by which it was revoked.
		if t.Role == AdminRole && t.Name != name && !expired(t.ExpiresUs, atUs) && !s.Revoked[Hash(t.TokenSha256)] {
			return true
		}
	}
	return false
}
