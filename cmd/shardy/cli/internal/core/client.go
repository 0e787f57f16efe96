package core

import (
	"context"
	"errors"
	"net"
	"net/url"
	"strings"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/gateway/client"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// Client is a client for all services of the operator API. It adds the resolution of abbreviated IDs.
type Client struct{ *client.Client }

// Dial returns a client for the address and token in effect. The client connects on its first call.
func (a *App) Dial() (*Client, error) {
	r, err := a.ResolveSettings()
	if err != nil {
		return nil, err
	}
	all, err := cmdline.CleanAddresses(r.Address.Value)
	if err != nil {
		return nil, err
	}
	return dial(client.Config{
		Addresses:     all,
		Token:         r.Token.Value,
		Notify:        func(message string) { a.Logf("%s", message) },
		Interceptors:  []connect.Interceptor{callWaits{app: a}},
		StopAtRestore: true,
	}), nil
}

// DialAt returns a client that fails over between the given addresses and does not report outages.
// There must be at least one address, and each must have passed [cmdline.CleanAddress].
func DialAt(token string, all ...string) *Client {
	return dial(client.Config{Addresses: all, Token: token})
}

func dial(cfg client.Config) *Client {
	api := new(Client)
	cfg.Interceptors = append(cfg.Interceptors,
		connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
			return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
				res, err := next(ctx, req)
				return res, addHint(api.Address(), len(cfg.Addresses) == 1, req.Spec().Procedure, err)
			}
		}))
	var err error
	api.Client, err = client.New(cfg)
	if err != nil {
		panic(err) // CleanAddress accepts only valid addresses.
	}
	return api
}

// addHint names the command that helps if the only orchestrator is unreachable, or if the call needs a
// ledger or a cluster that the orchestrator does not have.
func addHint(address string, only bool, procedure string, err error) error {
	service, _, _ := strings.Cut(strings.TrimPrefix(procedure, "/"), "/")
	e, ok := errors.AsType[*connect.Error](err)
	switch {
	case !ok:
	case only && errors.Is(err, client.ErrUnavailable) && Reason(err) == "" && isLoopback(address):
		return Exitf(ExitUnavailable,
			"cannot reach an orchestrator at %s (run \"shardy dev\" to start one with workers): %w", address, e)
	case e.Code() == connect.CodeUnimplemented && (service == op.LedgerServiceName || service == op.MeshServiceName):
		return Exitf(ExitRefused, "the orchestrator at %s has no ledger "+
			"(see serve --mesh; in a cluster, check that the one member with that flag is running): %w", address, err)
	case e.Code() == connect.CodeUnimplemented && service == op.DeletionServiceName:
		return Exitf(ExitRefused, "the orchestrator at %s cannot delete content; upgrade it: %w", address, err)
	case e.Code() == connect.CodeUnimplemented && service == op.TenantServiceName:
		return Exitf(ExitRefused,
			"the orchestrator at %s runs a release without settings and usage of tenants; upgrade it: %w", address, err)
	case e.Code() == connect.CodeUnimplemented && service == op.ModerationServiceName:
		return Exitf(ExitRefused,
			"the orchestrator at %s cannot hide names or require a worker version; upgrade it: %w", address, err)
	case e.Code() == connect.CodeUnimplemented && service == op.TaskReportServiceName:
		return Exitf(ExitRefused, "the orchestrator at %s cannot show the output of running tasks; upgrade it: %w", address, err)
	case e.Code() == connect.CodeUnimplemented && service == op.ClusterServiceName:
		return Exitf(ExitRefused, "the orchestrator at %s is not part of a cluster (see serve --cluster): %w", address, err)
	}
	return err
}

func isLoopback(address string) bool {
	u, err := url.Parse(address)
	return err == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
}
