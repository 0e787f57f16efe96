package admincmd

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/projections/tenants"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// UsageCommand returns "shardy usage".
func UsageCommand(a *core.App) *cobra.Command {
	req := new(operatorv1.GetUsageRequest)
	var month string
	var csv bool
	c := &cobra.Command{
		Use: "usage", Short: "Report the usage of tenants by day, for billing", Args: cobra.NoArgs,
		Long: "Report jobs, fuel and bytes for each tenant and UTC day. The default period is the current month. A job's outcome,\n" +
			"fuel and output count on the day on which it ends. A client sees only its own tenants.",
		Example: "  shardy usage\n  shardy usage --month 2026-11 --total --csv > november.csv\n  shardy usage --tenant acme --from 2026-11-01 --to 2026-11-07",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			if csv && a.JSON {
				return core.Usagef("use either --csv or --json")
			}
			if err := setPeriod(req, month); err != nil {
				return err
			}
			api, err := a.Dial()
			if err != nil {
				return err
			}
			res, err := api.GetUsage(ctx, req)
			switch {
			case err != nil:
				return err
			case a.JSON:
				return a.PrintMessage(res)
			case csv:
				var text strings.Builder
				if err := tenants.WriteCSV(&text, res); err != nil {
					return err
				}
				return a.PrintLines(strings.Split(strings.TrimSuffix(text.String(), "\n"), "\n")...)
			}
			return printUsage(a, res)
		}),
	}
	c.Flags().StringVar(&req.Tenant, "tenant", "", "report only this tenant")
	c.Flags().StringVar(&req.From, "from", "", "first UTC day, as YYYY-MM-DD (default: the first of the month)")
	c.Flags().StringVar(&req.To, "to", "", "last UTC day, which is included, as YYYY-MM-DD (default: today)")
	c.Flags().StringVar(&month, "month", "", "report this month, given as YYYY-MM, instead of --from and --to")
	c.Flags().BoolVar(&req.Total, "total", false, "print one row for each tenant instead of one for each day")
	c.Flags().BoolVar(&csv, "csv", false, "print CSV with a heading and exact numbers")
	return c
}

func setPeriod(req *operatorv1.GetUsageRequest, month string) error {
	for _, day := range [][2]string{{"from", req.From}, {"to", req.To}} {
		if _, err := tenants.ParseDay(day[1]); day[1] != "" && err != nil {
			return core.Usagef("--%s %q: want a date of the form YYYY-MM-DD", day[0], day[1])
		}
	}
	if month == "" {
		return nil
	}
	first, err := time.Parse("2006-01", month)
	switch {
	case req.From != "" || req.To != "":
		return core.Usagef("use either --month, or --from and --to")
	case err != nil:
		return core.Usagef("--month %q: want the form YYYY-MM", month)
	}
	req.From, req.To = first.Format(time.DateOnly), first.AddDate(0, 1, -1).Format(time.DateOnly)
	return nil
}

func printUsage(a *core.App, res *operatorv1.GetUsageResponse) error {
	a.Logf("usage from %s to %s (UTC)", res.From, res.To)
	const heading = "TENANT DAY SUBMITTED VERIFIED DEAD CANCELLED REUSED VERIFIED-FUEL FAILED-FUEL REPLICA-FUEL IN OUT STORED-NOW"
	return a.PrintTable(heading, func(row func(...any)) {
		for _, u := range res.Usage {
			row(u.Tenant, cmp.Or(u.Day, "total"), u.JobsSubmitted, u.JobsVerified, u.JobsDeadLettered, u.JobsCancelled, u.ChunksReused,
				u.VerifiedFuel, u.FailedFuel, u.ReplicaFuel, core.FormatBytes(u.BytesIn), core.FormatBytes(u.BytesOut), core.FormatBytes(u.StoredBytesNow))
		}
	})
}
