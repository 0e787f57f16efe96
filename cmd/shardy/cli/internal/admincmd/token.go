package admincmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/gateway/written"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// TokenCommand returns "shardy token".
func TokenCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{
		Use: "token", Short: "Create, list and revoke the API's tokens",
		Long: "These commands need an admin's token, and take effect on every member of a cluster. With --file, they need no\n" +
			"orchestrator, and work on the file that \"shardy serve --tokens\" reads. The first admin token is created in that way.",
	}
	c.AddCommand(tokenCreate(a), tokenList(a), tokenRevoke(a))
	return c
}

// runWithTokens adds the flag --file to c. The command calls do with that file, or else with the orchestrator's API.
func runWithTokens(a *core.App, c *cobra.Command, do func(context.Context, op.TokenServiceClient, []string) error) {
	var file string
	c.Flags().StringVar(&file, "file", "", "work on this token file instead of calling the orchestrator")
	c.RunE = a.RunE(func(ctx context.Context, args []string) error {
		if c.Flags().Changed("file") {
			if file == "" || file == "-" {
				return core.Usagef("--file needs the name of a file")
			}
			return do(ctx, fileTokens(file), args)
		}
		api, err := a.Dial()
		if err != nil {
			return err
		}
		err = do(ctx, api, args)
		if code := connect.CodeOf(err); core.Reason(err) == "" && (code == connect.CodeUnimplemented || code == connect.CodeNotFound) {
			return core.Exitf(core.ExitRefused, "the orchestrator at %s cannot manage tokens; upgrade it, or use --file and restart it: %w", api.Address(), err)
		}
		return err
	})
}

func tokenCreate(a *core.App) *cobra.Command {
	req := new(operatorv1.CreateTokenRequest)
	var expires string
	c := &cobra.Command{
		Use: "create NAME", Short: "Create a token and print its secret, which cannot be shown again", Args: cobra.ExactArgs(1),
		Example: "  shardy token create root --role admin --file tokens.json\n  shardy token create ci --role client --tenant lab --expires 90d",
	}
	runWithTokens(a, c, func(ctx context.Context, tokens op.TokenServiceClient, args []string) (err error) {
		req.Name = args[0]
		if c.Flags().Changed("expires") {
			if req.ExpiresUs, err = parseExpiry(expires, time.Now()); err != nil {
				return core.Usagef("--expires %q: %w", expires, err)
			}
		}
		res, err := tokens.CreateToken(ctx, req)
		if err != nil {
			return err
		}
		if a.JSON {
			err = a.PrintMessage(res)
		} else {
			err = a.PrintLines(res.Secret)
		}
		if err != nil {
			return fmt.Errorf("the token %s was created, but its secret could not be printed; revoke it and create it again: %w", req.Name, err)
		}
		a.Logf("created the token %s; keep its secret, because only a hash is stored", req.Name)
		return nil
	})
	c.Flags().StringVar(&req.Role, "role", "", "role of the token: admin, operator, client or viewer (required)")
	c.Flags().StringSliceVar(&req.Tenants, "tenant", nil, "tenant of a client's token; repeat it for several")
	c.Flags().StringVar(&expires, "expires", "", "lifetime of the token, such as 12h or 90d, or the time at which it expires, such as 2030-01-31T18:00:00Z (default: no expiry)")
	_ = c.MarkFlagRequired("role") // The flag exists.
	return c
}

// parseExpiry returns the end of a lifetime, or a time, in Unix microseconds.
func parseExpiry(text string, now time.Time) (int64, error) {
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		var lifetime time.Duration
		lifetime, err = written.Period(text)
		at = now.Add(lifetime)
	}
	if err != nil || !at.After(now) {
		return 0, errors.New("want a lifetime such as 12h or 90d, or a future time such as 2030-01-31T18:00:00Z")
	}
	return at.UnixMicro(), nil
}

func tokenList(a *core.App) *cobra.Command {
	c := &cobra.Command{
		Use: "list", Short: "List the tokens and where each comes from", Args: cobra.NoArgs,
		Example: "  shardy token list\n  shardy token list --file tokens.json",
	}
	runWithTokens(a, c, func(ctx context.Context, tokens op.TokenServiceClient, _ []string) error {
		res, err := tokens.ListTokens(ctx, &operatorv1.ListTokensRequest{})
		if err != nil {
			return err
		}
		if a.JSON {
			return a.PrintMessage(res)
		}
		return a.PrintTable("NAME STATE ROLE TENANTS SOURCE EXPIRES CREATED BY", func(row func(...any)) {
			for _, t := range res.Tokens {
				row(t.Name, core.EnumName(t.State), t.Role, strings.Join(t.Tenants, ","), core.EnumName(t.Source),
					core.FormatTime(t.ExpiresUs), core.FormatTime(t.CreatedUs), t.CreatedBy)
			}
		})
	})
	return c
}

func tokenRevoke(a *core.App) *cobra.Command {
	var reason string
	c := &cobra.Command{
		Use: "revoke NAME", Short: "Revoke a token, and end its streams and dashboard sessions", Args: cobra.ExactArgs(1),
		Long: "Revoke a token permanently, even if a token file lists it. With --file, remove it from that file instead. The last\n" +
			"valid admin token cannot be revoked.",
		Example: "  shardy token revoke ci --reason 'printed in a build log'",
	}
	runWithTokens(a, c, func(ctx context.Context, tokens op.TokenServiceClient, args []string) error {
		if err := a.Confirm("revoke the token %s permanently", args[0]); err != nil {
			return err
		}
		_, err := tokens.RevokeToken(ctx, &operatorv1.RevokeTokenRequest{Name: args[0], Reason: reason})
		return workcmd.ReportDone(a, err, args[0], "revoked")
	})
	c.Flags().StringVar(&reason, "reason", "", "reason to record in the event log; not with --file")
	return c
}
