package token_test

import (
	"crypto/sha256"
	"errors"
	"strconv"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/actors/token"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func hash(secret string) []byte {
	sum := sha256.Sum256([]byte(secret))
	return sum[:]
}

func create(name, secret, role string, expiresUs int64) *eventv1.CreateToken {
	return &eventv1.CreateToken{Name: name, TokenSha256: hash(secret), Role: role, ExpiresUs: expiresUs, By: "root"}
}

func begin(t *testing.T) *story.Story { return story.Of(t, &token.EntityType, token.Address.ID) }

func TestNameIsFreeOnceItsTokenIsExpiredOrRevoked(t *testing.T) {
	begin(t).
		When(create("ci", "a", "viewer", story.Start+10)).
		Then(&eventv1.TokenCreated{Name: "ci", TokenSha256: hash("a"), Role: "viewer", ExpiresUs: story.Start + 10, By: "root", AtUs: story.Start}).
		When(create("ci", "a", "viewer", story.Start+10)).Nothing().
		At(9).When(create("ci", "b", "viewer", 0)).Refuses(token.ErrExists).
		At(10).When(create("ci", "b", "viewer", 0)).ThenTypes("TokenCreated").
		When(&eventv1.RevokeToken{Name: "ci", FileAdmins: 1, By: "root", Reason: "leaked"}).
		Then(&eventv1.TokenRevoked{Name: "ci", TokenSha256: hash("b"), By: "root", Reason: "leaked", AtUs: story.Start + 10}).
		When(create("ci", "b", "viewer", 0)).Refuses(token.ErrInvalid).
		When(create("ci", "c", "viewer", 0)).ThenTypes("TokenCreated")
}

func TestInvalidCommandsAreRefused(t *testing.T) {
	begin(t).
		When(&eventv1.CreateToken{Name: "ci", Role: "viewer", TokenSha256: []byte{1}}).Refuses(token.ErrInvalid).
		When(create("", "a", "viewer", 0)).Refuses(token.ErrInvalid).
		When(create("ci", "a", "viewer", story.Start)).Refuses(token.ErrInvalid).
		When(&eventv1.RevokeToken{Name: "ci", FileSha256: []byte{1}}).Refuses(token.ErrInvalid).
		When(&eventv1.RevokeToken{Name: "ci", FileAdmins: 1}).Refuses(token.ErrNotFound).
		When(&eventv1.TakeShard{}).Refuses(actors.ErrUnknownCommand)
}

func TestLastAdminCannotBeRevoked(t *testing.T) {
	root := &eventv1.RevokeToken{Name: "root", FileSha256: hash("file")}
	begin(t).
		When(create("ops", "o", "operator", 0)).ThenTypes("TokenCreated").
		When(create("brief", "b", "admin", story.Start+5)).ThenTypes("TokenCreated").
		At(5).When(root).Refuses(token.ErrLastAdmin).
		When(create("ann", "a", "admin", 0)).ThenTypes("TokenCreated").
		When(root).ThenTypes("TokenRevoked").
		When(root).Nothing().
		When(&eventv1.RevokeToken{Name: "ann", Revocations: 1}).Refuses(token.ErrLastAdmin)
}

func TestFileAdminsCannotRevokeEachOtherAtOnce(t *testing.T) {
	begin(t).
		When(&eventv1.RevokeToken{Name: "ann", FileSha256: hash("a"), FileAdmins: 1}).ThenTypes("TokenRevoked").
		When(&eventv1.RevokeToken{Name: "bob", FileSha256: hash("b"), FileAdmins: 1}).Refuses(token.ErrStale).
		When(&eventv1.RevokeToken{Name: "bob", FileSha256: hash("b"), Revocations: 1}).Refuses(token.ErrLastAdmin)
}

func TestRevocationCoversBothSourcesOfAName(t *testing.T) {
	begin(t).
		When(create("ci", "recorded", "viewer", 0)).ThenTypes("TokenCreated").
		When(&eventv1.RevokeToken{Name: "ci", FileSha256: hash("file"), FileAdmins: 1}).
		Then(&eventv1.TokenRevoked{Name: "ci", TokenSha256: hash("recorded"), AtUs: story.Start},
			&eventv1.TokenRevoked{Name: "ci", TokenSha256: hash("file"), AtUs: story.Start})
}

func TestNumberOfTokensIsBounded(t *testing.T) {
	s := token.Zero()
	for i := range token.MaxTokens {
		s.Tokens[strconv.Itoa(i)] = &eventv1.TokenCreated{}
	}
	if _, err := token.Decide(s, story.Command(1, create("more", "m", "viewer", 0))); !errors.Is(err, token.ErrTooMany) {
		t.Errorf("got %v, want ErrTooMany", err)
	}
}
