package dashboard

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestAdminsSeeNoTokenHash(t *testing.T) {
	hash := bytes.Repeat([]byte{0xA5}, 32)
	cmd := &eventv1.Command{Kind: &eventv1.Command_RevokeToken{RevokeToken: &eventv1.RevokeToken{Name: "ci", FileSha256: hash}}}
	drafts, err := events.Encode(events.Origin{ID: events.NewCommandID([]byte("x")), Command: cmd}, []events.Fact{&eventv1.TokenRevoked{Name: "ci", TokenSha256: hash}})
	if err != nil {
		t.Fatal(err)
	}
	d := decodeRecord(events.Record{Draft: drafts[0]})
	(&redactor{viewer: Viewer{Role: RoleAdmin}}).redact(&d)
	if d.Data != nil || d.Meta != nil || d.Fact.(*eventv1.TokenRevoked).TokenSha256 != nil || d.Env.Command.GetRevokeToken().FileSha256 != nil {
		t.Errorf("an admin sees %+v", d)
	}
}

// refusingTokens lists tokens, and refuses to create any.
type refusingTokens struct {
	Tokens
	listed []*operatorv1.Token
}

func (r refusingTokens) ListTokens(context.Context, string) ([]*operatorv1.Token, error) {
	if r.listed == nil {
		return nil, &Refusal{Code: "TOKENS_DISABLED"}
	}
	return r.listed, nil
}

func (refusingTokens) CreateToken(context.Context, string, *operatorv1.CreateTokenRequest) (*operatorv1.CreateTokenResponse, error) {
	return nil, &Refusal{Text: "the name is taken"}
}

func TestTokenPage(t *testing.T) {
	t.Parallel()
	newFixture(t, func(d *Deps) { d.Tokens = refusingTokens{} }).expectPage("/tokens", "checks no tokens")

	s := newFixture(t, func(d *Deps) {
		d.Tokens = refusingTokens{listed: []*operatorv1.Token{{Name: "<b>ci", State: operatorv1.TokenState_TOKEN_STATE_REVOKED}}}
	})
	if body := s.expectPage("/tokens", "Revoked", "Token file"); strings.Contains(body, "<b>ci") {
		t.Error("a token's name is not escaped")
	}
	for days, want := range map[string]string{"": "the name is taken", "0": "number of days", "1.5": "number of days"} {
		if got := s.post("/tokens", "name", "ci", "role", "viewer", "days", days); !strings.Contains(got.body, want) {
			t.Errorf("days %q: no %q in\n%s", days, want, got.body)
		}
	}
}
