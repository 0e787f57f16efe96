package dashboard

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events/phrase"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Tokens manages the API's tokens on behalf of the named viewer. Its errors are those of [Actions].
type Tokens interface {
	CreateToken(
		ctx context.Context, by string, req *operatorv1.CreateTokenRequest,
	) (*operatorv1.CreateTokenResponse, error)
	ListTokens(ctx context.Context, by string) ([]*operatorv1.Token, error)
	RevokeToken(ctx context.Context, by, name, reason string) error
}

// TokenID returns the TokenID of the viewer whose request ctx belongs to, or "".
func TokenID(ctx context.Context) string { return identityFrom(ctx).TokenID }

func linkTokens() string { return "/tokens" }

// tokenPages serves the list of API tokens, and the forms that create and revoke one.
type tokenPages struct{ tokens Tokens }

func (pg *tokenPages) routes() routeSet {
	if pg.tokens == nil {
		return routeSet{}
	}
	return routeSet{
		pages: []page{
			{name: "tokens", route: linkTokens(), title: "Tokens", nav: "tokens", audience: staffOnly, view: pg.list},
		},
		results: []page{
			{name: "token", route: linkTokens(), title: "New token", nav: "tokens", audience: staffOnly, view: pg.create},
		},
		actions: []action{{route: linkTokens() + "/revoke", roles: access.Admin, do: pg.revoke}},
	}
}

type tokensView struct {
	Disabled bool // the orchestrator checks no tokens
	Table    table
	Revoke   form
}

var tokenTones = map[operatorv1.TokenState]tone{
	operatorv1.TokenState_TOKEN_STATE_VALID: toneVerified, operatorv1.TokenState_TOKEN_STATE_EXPIRED: toneQuiet,
	operatorv1.TokenState_TOKEN_STATE_REVOKED: toneDead,
}

func (pg *tokenPages) list(ctx context.Context, q *pageRequest) (any, error) {
	if !q.Viewer.mayAct(access.Admin) {
		return nil, errForbidden
	}
	all, err := pg.tokens.ListTokens(ctx, q.Viewer.Name)
	if refusal, ok := errors.AsType[*Refusal](err); ok && refusal.Code == "TOKENS_DISABLED" {
		return &tokensView{Disabled: true}, nil
	}
	if err != nil {
		return nil, err
	}
	v := &tokensView{
		Table: table{Caption: "Tokens", Columns: columns("Name", "State", "Role", "Source", "Created", "Expires")},
		Revoke: form{
			Action: linkTokens() + "/revoke", Button: "Revoke a token", Danger: true, Reason: true,
			Confirm: "The token stops working on every member, and its streams and dashboard sessions end. This cannot be undone.",
			Fields:  []field{{Name: "name", Label: "Name of the token", Max: 64}},
		},
	}
	for i, t := range all {
		source := textCell("Token file")
		created := emptyCell()
		expires := textCell("Never")
		if t.Source == operatorv1.TokenSource_TOKEN_SOURCE_LOG {
			source, created = textCell("Event log").withDetail("created by "+t.CreatedBy), timeCell(time.UnixMicro(t.CreatedUs))
		}
		if t.ExpiresUs != 0 {
			expires = textCell(formatTime(time.UnixMicro(t.ExpiresUs)))
		}
		v.Table.add(strconv.Itoa(i), textCell(t.Name), badgeCell(tokenTones[t.State], capitalize(phrase.Of(t.State))),
			textCell(t.Role).withDetail(strings.Join(t.Tenants, ", ")), source, created, expires)
	}
	return v, nil
}

func (pg *tokenPages) create(ctx context.Context, q *pageRequest) (any, error) {
	if !q.Viewer.mayAct(access.Admin) {
		return nil, errForbidden
	}
	req := &operatorv1.CreateTokenRequest{
		Name: strings.TrimSpace(q.Form.Get("name")), Role: q.Form.Get("role"),
		Tenants: strings.Fields(strings.ReplaceAll(q.Form.Get("tenants"), ",", " ")),
	}
	if text := strings.TrimSpace(q.Form.Get("days")); text != "" {
		days, err := strconv.ParseUint(text, 10, 15)
		if err != nil || days == 0 {
			return nil, &Refusal{
				Code: "INVALID",
				Text: "Enter a number of days from 1 to 32767, or none for a token that does not expire.",
			}
		}
		req.ExpiresUs = q.Now.Add(time.Duration(days) * 24 * time.Hour).UnixMicro()
	}
	return pg.tokens.CreateToken(ctx, q.Viewer.Name, req)
}

func (pg *tokenPages) revoke(ctx context.Context, q *pageRequest) (done, to string, err error) {
	name := strings.TrimSpace(q.Form.Get("name"))
	reason, err := q.reason()
	if err == nil {
		err = pg.tokens.RevokeToken(ctx, q.Viewer.Name, name, reason)
	}
	if errors.Is(err, ErrNotFound) {
		err = &Refusal{Code: "NOT_FOUND", Text: "No token has this name."}
	}
	return "The token " + name + " is revoked.", linkTokens(), err
}
