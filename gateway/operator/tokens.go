package operator

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/token"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// secretPrefix begins every generated secret, so that people and secret scanners recognise it.
const secretPrefix = "shardy_"

// maxTokenTenants is the maximum number of tenants of a generated token.
const maxTokenTenants = 256

var newTokenName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._@-]{0,63}$`)

var tokenServiceDecl = service{
	name: op.TokenServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewTokenServiceHandler(a.tokenService, opts)
	},
	procedures: map[string]procedure{
		op.TokenServiceCreateTokenProcedure: {roles: access.Admin},
		op.TokenServiceListTokensProcedure:  {roles: access.Admin},
		op.TokenServiceRevokeTokenProcedure: {roles: access.Admin},
	},
	limits: fieldLimits{
		"shardy.operator.v1.CreateTokenRequest.tenants": maxTokenTenants,
	},
	errors: []mapping{
		{err: errTokensDisabled, code: connect.CodeFailedPrecondition, reason: "TOKENS_DISABLED"},
		{err: token.ErrInvalid, code: connect.CodeInvalidArgument, reason: "INVALID"},
		{err: token.ErrExists, code: connect.CodeAlreadyExists, reason: "TOKEN_EXISTS"},
		{err: token.ErrNotFound, code: connect.CodeNotFound, reason: "NOT_FOUND"},
		{err: token.ErrTooMany, code: connect.CodeFailedPrecondition, reason: "TOO_MANY_TOKENS"},
		{err: token.ErrLastAdmin, code: connect.CodeFailedPrecondition, reason: "LAST_ADMIN"},
		{err: token.ErrStale, code: connect.CodeAborted, reason: "CONFLICT"},
	},
}

// tokenService creates, lists and revokes tokens.
type tokenService struct {
	orchestrator Orchestrator
	clustered    bool
	auth         *authenticator
	tokens       *tokenFollower
}

func newTokenService(c *components) *tokenService {
	return &tokenService{
		orchestrator: c.deps.Orchestrator,
		clustered:    c.deps.Cluster != nil,
		auth:         c.auth,
		tokens:       c.tokens,
	}
}

// NewToken checks a request, and returns the token that it describes with a random secret.
func NewToken(req *operatorv1.CreateTokenRequest) (t Token, secret string, err error) {
	t = Token{Name: req.Name, Role: Role(req.Role), Tenants: slices.Compact(slices.Sorted(slices.Values(req.Tenants)))}
	if req.ExpiresUs != 0 {
		t.Expires = time.UnixMicro(req.ExpiresUs).UTC()
	}
	switch {
	case !newTokenName.MatchString(t.Name):
		return t, "", invalidField("name",
			"must have 1 to 64 letters, digits and the characters . _ @ -, and begin with a letter or a digit")
	case accessRoles[t.Role] == 0:
		return t, "", invalidField("role", "must be admin, operator, client or viewer")
	case t.Role == Client && (len(t.Tenants) == 0 || len(t.Tenants) > maxTokenTenants):
		return t, "", invalidField("tenants", fmt.Sprintf("the role client needs 1 to %d tenants", maxTokenTenants))
	case t.Role != Client && len(t.Tenants) > 0:
		return t, "", invalidField("tenants", "only the role client is limited to tenants")
	case req.ExpiresUs < 0 || t.Expired(time.Now()) || t.Expires.Year() > 9999:
		return t, "", invalidField("expires_us", "must be in the future, and before the year 10000")
	}
	for _, tenant := range t.Tenants {
		if err := checkTenant(tenant); err != nil {
			return t, "", err
		}
	}
	secret = secretPrefix + rand.Text()
	t.SHA256 = HashToken(secret)
	return t, secret, nil
}

// DescribeFileToken returns a token of a file in the form of the API's responses.
func DescribeFileToken(t Token) *operatorv1.Token { return tokenEntry{Token: t}.describe(false) }

func (e tokenEntry) describe(revoked bool) *operatorv1.Token {
	d := &operatorv1.Token{
		Name: e.Name, Role: string(e.Role), Tenants: slices.Clone(e.Tenants),
		Source: operatorv1.TokenSource_TOKEN_SOURCE_FILE, State: operatorv1.TokenState_TOKEN_STATE_VALID,
	}
	if e.created != nil {
		d.Source = operatorv1.TokenSource_TOKEN_SOURCE_LOG
		d.CreatedBy = e.created.By
		d.CreatedUs = e.created.AtUs
	}
	if !e.Expires.IsZero() {
		d.ExpiresUs = e.Expires.UnixMicro()
	}
	if revoked {
		d.State = operatorv1.TokenState_TOKEN_STATE_REVOKED
	} else if e.Expired(time.Now()) {
		d.State = operatorv1.TokenState_TOKEN_STATE_EXPIRED
	}
	return d
}

// SetTokens replaces the tokens of the configuration. Those that it removes or changes lose their open
// streams. It cannot turn authentication on or off, so both the old and the new list must have a token.
func (svc *tokenService) SetTokens(tokens []Token) error {
	if svc.auth.localAdmin != nil || len(tokens) == 0 {
		return fmt.Errorf("%w: authentication cannot be turned on or off while the API runs", ErrConfig)
	}
	if err := ValidateTokens(tokens); err != nil {
		return err
	}
	svc.auth.setFile(tokens)
	return nil
}

// loadTokens reads the recorded tokens and revocations, and begins to follow them.
func (svc *tokenService) loadTokens(ctx context.Context) error {
	if err := svc.tokens.read(ctx); err != nil {
		return err
	}
	if svc.auth.localAdmin == nil {
		go svc.tokens.run(svc.clustered)
		return nil
	}
	if table := svc.auth.table.Load(); slices.ContainsFunc(table.entries, table.valid) {
		return fmt.Errorf("%w: the event log has valid API tokens, but without --tokens every local user would be an admin; "+
			"pass --tokens FILE (to create one, run: shardy token create NAME --role admin --file FILE)", ErrConfig)
	}
	return nil
}

// currentTokens returns the table as of this call. It checks the caller again, so that an admin who
// was revoked at another member a moment ago cannot create a token.
func (svc *tokenService) currentTokens(ctx context.Context) (*tokenTable, error) {
	if svc.auth.localAdmin != nil {
		return nil, errTokensDisabled
	}
	if err := svc.tokens.read(ctx); err != nil {
		return nil, err
	}
	return svc.auth.table.Load(), callerOf(ctx).lapsed()
}

// CreateToken records a new token and returns its secret.
func (svc *tokenService) CreateToken(
	ctx context.Context, req *operatorv1.CreateTokenRequest,
) (*operatorv1.CreateTokenResponse, error) {
	table, err := svc.currentTokens(ctx)
	if err != nil {
		return nil, err
	}
	t, secret, err := NewToken(req)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(table.entries, func(e tokenEntry) bool {
		return e.created == nil && e.Name == t.Name && table.valid(e)
	}) {
		return nil, fmt.Errorf("%w in the token file: revoke %q first, or choose another name", token.ErrExists, t.Name)
	}
	hash := sha256.Sum256([]byte(secret))
	by := callerOf(ctx).name
	_, err = svc.orchestrator.Do(ctx, token.Address, &eventv1.Command{
		Kind: &eventv1.Command_CreateToken{CreateToken: &eventv1.CreateToken{
			Name: t.Name, TokenSha256: hash[:], Role: req.Role, Tenants: t.Tenants, ExpiresUs: req.ExpiresUs, By: by,
		}},
	})
	if err != nil {
		return nil, err
	}
	// The secret would be lost with an error. If this read fails, the follower repeats it.
	_ = svc.tokens.read(ctx)
	created := tokenEntry{Token: t, created: &eventv1.TokenCreated{By: by}}
	for _, e := range svc.auth.table.Load().entries {
		if e.hash == hash {
			created = e
		}
	}
	return &operatorv1.CreateTokenResponse{Token: created.describe(false), Secret: secret}, nil
}

// ListTokens returns the tokens of the file, and the recorded ones that are not revoked.
func (svc *tokenService) ListTokens(
	ctx context.Context, _ *operatorv1.ListTokensRequest,
) (*operatorv1.ListTokensResponse, error) {
	table, err := svc.currentTokens(ctx)
	if err != nil {
		return nil, err
	}
	res := new(operatorv1.ListTokensResponse)
	for _, e := range table.entries {
		res.Tokens = append(res.Tokens, e.describe(table.revoked[e.hash]))
	}
	slices.SortStableFunc(res.Tokens, func(x, y *operatorv1.Token) int { return strings.Compare(x.Name, y.Name) })
	return res, nil
}

// RevokeToken revokes the tokens that have the given name.
func (svc *tokenService) RevokeToken(
	ctx context.Context, req *operatorv1.RevokeTokenRequest,
) (*operatorv1.RevokeTokenResponse, error) {
	if req.Name == "" || len(req.Name) > maxTokenName {
		return nil, invalidField("name", "must have 1 to 64 characters")
	}
	if err := checkReason(req.Reason, false); err != nil {
		return nil, err
	}
	// Each stale attempt means that another revocation has succeeded.
	for attempt := 1; ; attempt++ {
		table, err := svc.currentTokens(ctx)
		if err != nil {
			return nil, err
		}
		cmd := table.revocation(req.Name)
		cmd.By = callerOf(ctx).name
		cmd.Reason = req.Reason
		_, err = svc.orchestrator.Do(ctx, token.Address, &eventv1.Command{
			Kind: &eventv1.Command_RevokeToken{RevokeToken: cmd},
		})
		if err == nil {
			return &operatorv1.RevokeTokenResponse{}, svc.tokens.read(ctx)
		}
		if !errors.Is(err, token.ErrStale) || attempt == maxRevokeAttempts {
			return nil, err
		}
	}
}

const maxRevokeAttempts = 64

// revocation returns the command that revokes the named tokens, with what the entity must know about the file.
func (t *tokenTable) revocation(name string) *eventv1.RevokeToken {
	cmd := &eventv1.RevokeToken{Name: name, Revocations: t.revocations}
	for _, e := range t.entries {
		switch {
		case e.created != nil:
		case e.Name == name:
			cmd.FileSha256 = e.hash[:]
		case e.Role == Admin && t.valid(e):
			cmd.FileAdmins++
		}
	}
	return cmd
}
