package admincmd

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/events/safetext"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// PoolCommand returns "shardy pool".
func PoolCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{
		Use: "pool", Short: "Manage pools of invited workers",
		Long: "A pool is a set of invited workers. Work that is submitted with --pool goes only to the pool's members.",
	}
	c.AddCommand(poolCreate(a), poolList(a), poolDescribe(a), poolSet(a), poolInvite(a), poolRevoke(a), poolRemove(a))
	return c
}

// runWithClient returns the RunE of a command that needs a client.
func runWithClient(
	a *core.App, do func(ctx context.Context, api *core.Client, args []string) error,
) func(*cobra.Command, []string) error {
	return a.RunE(func(ctx context.Context, args []string) error {
		api, err := a.Dial()
		if err != nil {
			return err
		}
		return do(ctx, api, args)
	})
}

func addPoolFlags(c *cobra.Command, s *eventv1.PoolSettings) {
	f := c.Flags()
	f.BoolVar(&s.Independent, "independent", false,
		"let members behind one address check each other's results; implies --exclusive")
	f.BoolVar(&s.Exclusive, "exclusive", false, "give the members only the pool's jobs")
	f.BoolVar(&s.NoSample, "no-sample", false,
		"let the referee sample only those of the pool's pipelines that request a bound; requires --independent")
	f.StringSliceVar(&s.Tenants, "tenants", nil, "comma-separated tenants that may use the pool; an empty list allows all")
}

func poolCreate(a *core.App) *cobra.Command {
	settings := new(eventv1.PoolSettings)
	c := &cobra.Command{
		Use:     "create NAME",
		Short:   "Create a pool",
		Args:    cobra.ExactArgs(1),
		Example: "  shardy pool create office --independent",
		RunE: runWithClient(a, func(ctx context.Context, api *core.Client, args []string) error {
			res, err := api.CreatePool(ctx, &operatorv1.CreatePoolRequest{Name: args[0], Settings: settings})
			if err != nil {
				return err
			}
			return printChangedPool(a, res.Pool, settings)
		}),
	}
	addPoolFlags(c, settings)
	return c
}

func poolSet(a *core.App) *cobra.Command {
	settings := new(eventv1.PoolSettings)
	req := new(operatorv1.ChangePoolRequest)
	c := &cobra.Command{
		Use:     "set NAME",
		Short:   "Change the settings of a pool; those that no flag names keep their values",
		Args:    cobra.ExactArgs(1),
		Example: "  shardy pool set office --exclusive --tenants acme,globex\n  shardy pool set office --independent=false",
	}
	c.RunE = runWithClient(a, func(ctx context.Context, api *core.Client, args []string) error {
		req.Name = args[0]
		if c.Flags().Changed("independent") {
			req.Independent = &settings.Independent
		}
		if c.Flags().Changed("exclusive") {
			req.Exclusive = &settings.Exclusive
		}
		if c.Flags().Changed("no-sample") {
			req.NoSample = &settings.NoSample
		}
		if c.Flags().Changed("tenants") {
			req.Tenants = &eventv1.PoolTenants{Names: settings.Tenants}
		}
		if req.Independent == nil && req.Exclusive == nil && req.NoSample == nil && req.Tenants == nil {
			return core.Usagef("set at least one of --independent, --exclusive, --no-sample and --tenants")
		}
		res, err := api.ChangePool(ctx, req)
		if err != nil {
			return err
		}
		return printChangedPool(a, res.Pool, settings)
	})
	addPoolFlags(c, settings)
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the event log")
	return c
}

// printChangedPool is like printPool, but fails if the orchestrator has ignored a requested setting.
func printChangedPool(a *core.App, p *operatorv1.Pool, requested *eventv1.PoolSettings) error {
	if requested.NoSample && !p.GetSettings().GetNoSample() {
		return core.Exitf(core.ExitRefused,
			"pool %s has the other settings, but --no-sample needs an orchestrator that is fully upgraded", p.GetName())
	}
	return printPool(a, p)
}

func printPool(a *core.App, p *operatorv1.Pool) error {
	if a.JSON {
		return a.PrintMessage(p)
	}
	s := p.GetSettings()
	return a.PrintFields("pool", p.GetName(), "independent", s.GetIndependent(), "exclusive", pool.IsExclusive(s),
		"sample", textIf(s.GetNoSample(), "only with a bound"),
		"tenants", strings.Join(s.GetTenants(), ", "), "members", p.GetMembers(),
		"created", core.FormatTime(p.GetCreatedUs()))
}

func poolList(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List pools", Args: cobra.NoArgs, Example: "  shardy pool list",
		RunE: runWithClient(a, func(ctx context.Context, api *core.Client, _ []string) error {
			res, err := api.ListPools(ctx, &operatorv1.ListPoolsRequest{})
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintMessage(res)
			}
			if res.RequireInvitation {
				a.Logf("this deployment refuses workers that are not members of a pool")
			}
			return a.PrintTable("NAME MEMBERS INVITATIONS INDEPENDENT EXCLUSIVE TENANTS", func(row func(...any)) {
				for _, p := range res.Pools {
					s := p.GetSettings()
					row(p.Name, p.Members, p.OpenInvitations, s.GetIndependent(), pool.IsExclusive(s),
						strings.Join(s.GetTenants(), ","))
				}
			})
		}),
	}
}

func poolDescribe(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use:     "describe NAME",
		Short:   "Show a pool with its invitations and members",
		Args:    cobra.ExactArgs(1),
		Example: "  shardy pool describe office",
		RunE: runWithClient(a, func(ctx context.Context, api *core.Client, args []string) error {
			res, err := api.GetPool(ctx, &operatorv1.GetPoolRequest{Name: args[0]})
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintMessage(res)
			}
			if err := printPool(a, res.Pool); err != nil || len(res.Invitations) == 0 {
				return err
			}
			a.PrintBlankLine()
			err = a.PrintTable("INVITATION STATE USES EXPIRES BY NOTE", func(row func(...any)) {
				for _, i := range res.Invitations {
					row(i.Id, i.State, fmt.Sprint(i.Uses, textIf(i.MaxUses > 0, fmt.Sprint("/", i.MaxUses))),
						core.FormatTime(i.ExpiresUs), i.By, i.Note)
				}
			})
			if err != nil || len(res.Members) == 0 {
				return err
			}
			a.PrintBlankLine()
			return a.PrintTable("MEMBER INVITATION JOINED", func(row func(...any)) {
				for _, m := range res.Members {
					row(core.Hex(m.Key), m.Invitation, core.FormatTime(m.JoinedUs))
				}
			})
		}),
	}
}

func poolInvite(a *core.App) *cobra.Command {
	var validity time.Duration
	req := new(operatorv1.IssueInvitationRequest)
	c := &cobra.Command{
		Use: "invite NAME", Short: "Issue an invitation to a pool, and print it", Args: cobra.ExactArgs(1),
		Long: "Issue an invitation and print it. It is a secret, and cannot be shown again. A worker that joins with it stays\n" +
			"a member after it has expired, until it is revoked or the worker is removed.",
		Example: "  shardy pool invite office --expires 24h --uses 20 --note 'second floor' > invitation.txt",
		RunE: runWithClient(a, func(ctx context.Context, api *core.Client, args []string) error {
			if validity < time.Second {
				return core.Usagef("--expires %s: must be at least 1s", validity)
			}
			req.Pool, req.ValidS = args[0], uint64(validity.Seconds())
			res, err := api.IssueInvitation(ctx, req)
			if err != nil {
				return err
			}
			link := safetext.RedactPasswords(api.Address()) + "/join#invitation=" + res.Secret
			if a.JSON {
				doc := core.MessageToMap(res.ProtoReflect())
				doc["link"] = link
				return a.PrintJSON(doc)
			}
			a.Logf("invitation %s expires at %s; pass it to \"shardy worker\" with --invitation-file, or open this link in a browser:",
				res.Invitation.GetId(), core.FormatTime(res.Invitation.GetExpiresUs()))
			a.Logf("%s", link)
			return a.PrintLine("%s", res.Secret)
		}),
	}
	c.Flags().DurationVar(&validity, "expires", 7*24*time.Hour,
		"time after which no further worker can join with the invitation")
	c.Flags().Uint32Var(&req.MaxUses, "uses", 0, "number of workers that can join with the invitation (0 for no limit)")
	c.Flags().StringVar(&req.Note, "note", "", "text to record with the invitation, for example whom it is for")
	return c
}

func poolRevoke(a *core.App) *cobra.Command {
	req := new(operatorv1.RevokeInvitationRequest)
	c := &cobra.Command{
		Use:   "revoke NAME INVITATION",
		Short: "Revoke an invitation, and disconnect the workers that joined with it",
		Args:  cobra.ExactArgs(2),
		Long: "Revoke an invitation, which is given by its ID or in full. The workers that joined with it are no longer members.\n" +
			"They are disconnected, and their tasks go to other members.",
		Example: "  shardy pool revoke office 3f9a2c41d07b --reason 'posted in a public chat' --yes",
		RunE: runWithClient(a, func(ctx context.Context, api *core.Client, args []string) error {
			req.Pool = args[0]
			req.Id = args[1]
			if _, sum, err := pool.ParseInvitation(req.Id); err == nil {
				req.Id = pool.InvitationID(sum)
			}
			if err := a.Confirm("revoke the invitation and disconnect the workers that joined with it"); err != nil {
				return err
			}
			_, err := api.RevokeInvitation(ctx, req)
			return workcmd.ReportDone(a, err, req.Id, "revoked")
		}),
	}
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the event log")
	return c
}

func poolRemove(a *core.App) *cobra.Command {
	req := new(operatorv1.RemoveWorkerRequest)
	c := &cobra.Command{
		Use: "remove NAME KEY", Short: "Remove a worker from a pool, and disconnect it", Args: cobra.ExactArgs(2),
		Long: "Remove a worker from a pool. Its key can join again only with a later invitation. Its owner can still use an open\n" +
			"invitation with another key, so revoke that invitation if you no longer trust the owner.",
		Example: "  shardy pool remove office 9f3c --reason 'laptop lost' --yes",
		RunE: runWithClient(a, func(ctx context.Context, api *core.Client, args []string) error {
			key, err := core.CompleteID("member", args[1], core.IsHex32, func(string) (keys []string, _ string, _ error) {
				res, err := api.GetPool(ctx, &operatorv1.GetPoolRequest{Name: args[0]})
				for _, m := range res.GetMembers() {
					keys = append(keys, core.Hex(m.Key))
				}
				return keys, "", err
			})
			if err != nil {
				return err
			}
			req.Pool = args[0]
			req.Key, err = hex.DecodeString(key)
			if err := cmp.Or(err, a.Confirm("remove worker %s from the pool", key)); err != nil {
				return err
			}
			_, err = api.RemoveWorker(ctx, req)
			return workcmd.ReportDone(a, err, key, "removed")
		}),
	}
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the event log")
	return c
}

func policyRequireInvitation(a *core.App) *cobra.Command {
	req := new(operatorv1.RequireInvitationRequest)
	c := &cobra.Command{
		Use: "require-invitation on|off", Short: "Set whether workers must be members of a pool",
		Args: cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs), ValidArgs: []string{"on", "off"},
		Example: "  shardy policy require-invitation on --reason 'private deployment' --yes",
		RunE: runWithClient(a, func(ctx context.Context, api *core.Client, args []string) error {
			if req.Reason == "" {
				return core.Usagef("--reason is required")
			}
			question := "let anyone connect as a worker, and read the work that has no pool"
			req.Required = args[0] == "on"
			if req.Required {
				question = "disconnect and refuse all workers that are not members of a pool"
			}
			if err := a.Confirm("%s", question); err != nil {
				return err
			}
			_, err := api.RequireInvitation(ctx, req)
			return workcmd.ReportDone(a, err, "policy", "changed")
		}),
	}
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record in the event log (required)")
	return c
}
