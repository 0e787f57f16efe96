package orchestrator

import (
	"context"

	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/projections/dashboard"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// bearer returns the holder of the token with which the dashboard's user has logged in. The user's name
// is not enough, because it may have passed to another token.
func (a actions) bearer(ctx context.Context, by string) *operator.Bearer {
	if id := dashboard.TokenID(ctx); id != "" {
		return a.api.ByTokenID(ctx, id)
	}
	return a.api.Named(by)
}

func (a actions) CreateToken(ctx context.Context, by string, req *operatorv1.CreateTokenRequest) (*operatorv1.CreateTokenResponse, error) {
	return act(ctx, a, by, op.TokenServiceCreateTokenProcedure, a.api.CreateToken, req)
}

func (a actions) ListTokens(ctx context.Context, by string) ([]*operatorv1.Token, error) {
	res, err := act(ctx, a, by, op.TokenServiceListTokensProcedure, a.api.ListTokens, &operatorv1.ListTokensRequest{})
	return res.GetTokens(), err
}

func (a actions) RevokeToken(ctx context.Context, by, name, reason string) error {
	_, err := act(ctx, a, by, op.TokenServiceRevokeTokenProcedure, a.api.RevokeToken, &operatorv1.RevokeTokenRequest{Name: name, Reason: reason})
	return err
}
