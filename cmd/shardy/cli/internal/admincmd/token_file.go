package admincmd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/cmd/internal/server/reload"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/operator"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// fileTokens offers the calls of the API's TokenService for the token file with this name.
type fileTokens string

func (f fileTokens) CreateToken(ctx context.Context, req *operatorv1.CreateTokenRequest) (*operatorv1.CreateTokenResponse, error) {
	created, secret, err := operator.NewToken(req)
	if err != nil {
		return nil, core.Exitf(core.ExitRefused, "%w", err)
	}
	err = reload.EditTokens(ctx, string(f), func(all []operator.Token) ([]operator.Token, error) {
		i := slices.IndexFunc(all, named(req.Name))
		switch {
		case i < 0:
			return append(all, created), nil
		case all[i].Expired(time.Now()):
			return slices.Replace(all, i, i+1, created), nil
		}
		return nil, core.Exitf(core.ExitRefused, "%s has a token named %q: revoke it with --file first, or choose another name", f, req.Name)
	})
	return &operatorv1.CreateTokenResponse{Token: operator.DescribeFileToken(created), Secret: secret}, invalidAsUsage(err)
}

func (f fileTokens) ListTokens(context.Context, *operatorv1.ListTokensRequest) (*operatorv1.ListTokensResponse, error) {
	all, err := reload.ReadTokens(string(f))
	if err != nil {
		return nil, invalidAsUsage(err)
	}
	if err := operator.ValidateTokens(all); err != nil {
		return nil, core.Usage(&reload.InvalidTokensError{File: string(f), Err: err})
	}
	slices.SortFunc(all, func(x, y operator.Token) int { return strings.Compare(x.Name, y.Name) })
	res := new(operatorv1.ListTokensResponse)
	for _, t := range all {
		res.Tokens = append(res.Tokens, operator.DescribeFileToken(t))
	}
	return res, nil
}

func (f fileTokens) RevokeToken(ctx context.Context, req *operatorv1.RevokeTokenRequest) (*operatorv1.RevokeTokenResponse, error) {
	if req.Reason != "" {
		return nil, core.Usagef("--reason cannot be used with --file, which has no place to record it")
	}
	validAdmin := func(t operator.Token) bool { return t.Role == operator.Admin && !t.Expired(time.Now()) }
	err := reload.EditTokens(ctx, string(f), func(all []operator.Token) ([]operator.Token, error) {
		rest := slices.DeleteFunc(slices.Clone(all), named(req.Name))
		switch {
		case len(rest) == len(all):
			return nil, core.Exitf(core.ExitNotFound, "%s has no token named %q", f, req.Name)
		case len(rest) == 0 || slices.ContainsFunc(all, validAdmin) && !slices.ContainsFunc(rest, validAdmin):
			return nil, core.Exitf(core.ExitRefused, "no valid admin token would remain in %s: create another one before you revoke %q", f, req.Name)
		}
		return rest, nil
	})
	return &operatorv1.RevokeTokenResponse{}, invalidAsUsage(err)
}

func named(name string) func(operator.Token) bool {
	return func(t operator.Token) bool { return t.Name == name }
}

func invalidAsUsage(err error) error {
	if _, ok := errors.AsType[*reload.InvalidTokensError](err); ok {
		return core.Usage(err)
	}
	return err
}
