package admincmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// TenantCommand returns "shardy tenant", with the given further subcommands.
func TenantCommand(a *core.App, more ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use: "tenant", Short: "Show and change the shares and quotas of tenants",
		Long: "A tenant owns jobs and content. Tenants share the workers in proportion to their weights, and may have quotas.\n" +
			"The name '*' stands for the default settings of all tenants.",
	}
	c.AddCommand(tenantList(a), tenantDescribe(a), tenantSet(a))
	c.AddCommand(more...)
	return c
}

func tenantList(a *core.App) *cobra.Command {
	var p core.Paging
	c := &cobra.Command{
		Use: "list", Short: "List tenants with their use of the quotas", Args: cobra.NoArgs, Example: "  shardy tenant list",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			rows, next, err := core.FetchPages(ctx, p, func(ctx context.Context, size uint32, token string) ([]*operatorv1.Tenant, string, error) {
				res, err := api.ListTenants(ctx, &operatorv1.ListTenantsRequest{PageSize: size, PageToken: token})
				return res.GetTenants(), res.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			return core.PrintList(a, "tenants", rows, next, "TENANT WEIGHT STORED OPEN-JOBS FUEL-TODAY POOL", func(t *operatorv1.Tenant) []any {
				stored, jobs, fuel := quotaUse(t)
				return []any{t.Name, t.Settings.GetWeight(), stored, jobs, fuel, t.Settings.GetPool()}
			})
		}),
	}
	p.AddFlags(c)
	return c
}

// quotaUse formats a tenant's use, each figure with its quota if it has one.
func quotaUse(t *operatorv1.Tenant) (stored, jobs, fuel string) {
	of := func(used, limit uint64, format func(uint64) string) string {
		return format(used) + textIf(limit > 0, " of "+format(limit))
	}
	count, s := func(n uint64) string { return fmt.Sprint(n) }, t.Settings
	return of(t.StoredBytes, s.GetMaxStoredBytes(), core.FormatBytes), of(t.OpenJobs, s.GetMaxOpenJobs(), count), of(t.FuelToday, s.GetMaxFuelPerDay(), count)
}

func tenantDescribe(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "describe TENANT", Short: "Show a tenant's settings and its use of the quotas", Args: cobra.ExactArgs(1),
		Example: "  shardy tenant describe acme\n  shardy tenant describe '*'",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			res, err := api.GetTenant(ctx, &operatorv1.GetTenantRequest{Name: args[0]})
			if err != nil {
				return err
			}
			t := res.GetTenant()
			if a.JSON {
				return a.PrintMessage(t)
			}
			pairs := []any{"tenant", t.GetName()}
			if t.GetName() != tenant.Defaults {
				stored, jobs, fuel := quotaUse(t)
				pairs = append(pairs, "stored", stored, "open jobs", jobs, "fuel today", fuel, "waiting", t.Waiting)
			}
			for _, s := range tenants.Settings {
				pairs = append(pairs, s.Flag, cmp.Or(s.Format(t.Own), s.Format(t.Settings)+" (default)"))
			}
			if t.ChangedUs != 0 {
				pairs = append(pairs, "changed", fmt.Sprintf("%s by %s: %s", core.FormatTime(t.ChangedUs), t.ChangedBy, t.Reason))
			}
			return a.PrintFields(pairs...)
		}),
	}
}

func tenantSet(a *core.App) *cobra.Command {
	var reason string
	var unset []string
	c := &cobra.Command{
		Use: "set TENANT", Short: "Change some settings of a tenant, or with '*' the defaults", Args: cobra.ExactArgs(1),
		Long: "Change the settings that the flags name, and leave the others as they are. A tenant takes each setting that it does\n" +
			"not have from the tenant '*'. Lowering a quota deletes and cancels nothing, but a retention period also\n" +
			"deletes the content of work that has already ended. The tenant's clients can read the reason.",
		Example: "  shardy tenant set acme --weight 3 --max-stored-bytes 20GiB --reason 'new contract'\n" +
			"  shardy tenant set '*' --max-open-jobs 1000 --reason 'default for new tenants'\n" +
			"  shardy tenant set acme --unset weight --reason 'contract ended'",
	}
	c.RunE = a.RunE(func(ctx context.Context, args []string) error {
		req := &operatorv1.ChangeTenantRequest{Name: args[0], Set: new(eventv1.TenantSettings), Reason: reason}
		if err := readTenantFlags(c, unset, req); err != nil {
			return err
		}
		api, err := a.Dial()
		if err != nil {
			return err
		}
		if err := confirmRetention(a, c, unset, req); err != nil {
			return err
		}
		res, err := api.ChangeTenant(ctx, req)
		if err != nil {
			return err
		}
		if a.JSON {
			return a.PrintMessage(res)
		}
		pairs := []any{"tenant", req.Name}
		for _, s := range tenants.Settings {
			pairs = append(pairs, s.Flag, s.Format(res.Settings))
		}
		return a.PrintFields(pairs...)
	})
	for _, s := range tenants.Settings {
		c.Flags().String(s.Flag, "", s.Help)
	}
	c.Flags().StringSliceVar(&unset, "unset", nil, "settings that return to their defaults, named like their flags")
	c.Flags().StringVar(&reason, "reason", "", "reason to record in the event log (required)")
	return c
}

// confirmRetention asks before a change that can shorten the retention period.
func confirmRetention(a *core.App, c *cobra.Command, unset []string, req *operatorv1.ChangeTenantRequest) error {
	whose := "the tenant " + req.Name
	if req.Name == tenant.Defaults {
		whose = "every tenant without a period of its own"
	}
	switch ms := req.Set.GetRetentionMs(); {
	case ms > 0:
		return a.Confirm("%s, for %s", retentionText(ms), whose)
	case c.Flags().Changed("retention") || slices.Contains(unset, "retention"):
		return a.Confirm("apply the default retention period, if there is one, to the existing content of %s", whose)
	}
	return nil
}

// retentionText describes the effect of a retention period. It spells out the unit, because "6m" could be meant as months.
func retentionText(ms uint64) string {
	n, name := ms, "millisecond"
	for _, unit := range []struct {
		name string
		ms   uint64
	}{{"second", 1000}, {"minute", 60_000}, {"hour", 3_600_000}, {"day", 86_400_000}} {
		if ms%unit.ms == 0 {
			n, name = ms/unit.ms, unit.name
		}
	}
	if n != 1 {
		name += "s"
	}
	return fmt.Sprintf("permanently delete, now and from now on, the content of work that ended more than %d %s ago", n, name)
}

func readTenantFlags(c *cobra.Command, unset []string, req *operatorv1.ChangeTenantRequest) error {
	var names []string
	for _, s := range tenants.Settings {
		names = append(names, s.Flag)
		switch f, back := c.Flags().Lookup(s.Flag), slices.Contains(unset, s.Flag); {
		case f.Changed && back:
			return core.Usagef("--%s and --unset %[1]s contradict each other", s.Flag)
		case back:
			req.Unset = append(req.Unset, s.Field)
		case f.Changed:
			if err := s.Parse(req.Set, f.Value.String()); err != nil {
				return core.Usagef("--%s %w", s.Flag, err)
			}
		}
	}
	for _, name := range unset {
		if !slices.Contains(names, name) {
			return core.Usagef("--unset %q: want one of %s", name, strings.Join(names, ", "))
		}
	}
	switch {
	case proto.Size(req.Set) == 0 && len(req.Unset) == 0:
		return core.Usagef("no setting is given: use --%s or --unset", strings.Join(names, ", --"))
	case req.Reason == "":
		return core.Usagef("--reason is required")
	}
	return nil
}
