package admincmd

import (
	"cmp"
	"context"
	"fmt"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/internal/server"
	"github.com/shardy-network/orchestrator/cmd/internal/server/autotls"
	"github.com/shardy-network/orchestrator/cmd/internal/server/reload"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/operator"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const (
	// setupContext is the context in which setup saves the first token.
	setupContext = "this-host"

	// By default, one tenant may use a quarter of the disk, and a quarter of the 131,072 open jobs that an
	// orchestrator holds for pipelines.
	tenantDivisor  = 4
	tenantOpenJobs = 131_072 / tenantDivisor
)

// setupFlags lists the flags of setup, each with the setting of serve that it changes.
var setupFlags = []struct {
	name, setting, help string
	check               func(string) error
}{
	{name: "domain", setting: "domain", help: "host name that points at this machine", check: autotls.CheckName},
	{name: "name", setting: "operator-name", help: "public name of the project", check: safetext.OperatorName.Check},
	{name: "description", setting: "operator-description", help: "public purpose of the project", check: safetext.Description.Check},
	{name: "site", setting: "operator-site", help: "URL of the project's own site", check: safetext.CheckSite},
}

// SetupCommand returns "shardy setup".
func SetupCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{
		Use: "setup", Short: "Make this host a public project with HTTPS", Args: cobra.NoArgs,
		Long: "Configure and start the orchestrator of the package shardy-server, as root. The first run needs --domain and --name.\n" +
			"It creates an admin token, sets default quotas, and obtains a certificate from Let's Encrypt, whose terms of service\n" +
			"you thereby accept. A later run changes only the given settings, and restarts the orchestrator.\n\n" +
			"By default all work is kept, and the disk fills over time. With --retention and --keep-history, old work leaves it.\n" +
			"Audits of that work then need the backup, and are impossible with --discard-history. A directory for backups must\n" +
			"belong to the user shardy.",
		Example: "  shardy setup --domain shardy.example --name 'Prime Search'\n  shardy setup --site https://primes.example\n" +
			"  shardy setup --retention 30d --keep-history 7d --backup-to /mnt/backups/shardy",
	}
	for _, f := range setupFlags {
		c.Flags().String(f.name, "", f.help)
	}
	var history historySetup
	history.register(c.Flags())
	c.RunE = a.RunE(func(ctx context.Context, _ []string) error {
		changes := map[string]any{}
		for _, f := range setupFlags {
			given := c.Flags().Lookup(f.name)
			if !given.Changed {
				continue
			}
			if err := f.check(given.Value.String()); err != nil {
				return core.Usagef("--%s %w", f.name, err)
			}
			changes[f.setting] = given.Value.String()
		}
		if err := history.addChanges(changes); err != nil {
			return err
		}
		cfg, err := server.Plan(changes)
		if err != nil {
			return core.Usage(err)
		}
		if err := history.checkDestination(cfg); err != nil {
			return err
		}
		if err := history.confirm(a, cfg); err != nil {
			return err
		}
		return setUp(ctx, a, cfg, &history)
	})
	return c
}

func setUp(ctx context.Context, a *core.App, cfg *server.Config, history *historySetup) error {
	address, err := cmdline.CleanAddress(cfg.Listen)
	if err != nil {
		return fmt.Errorf("%s: listen: %w", server.ConfigFile, err)
	}
	saved, err := a.ReadConfig()
	if err != nil {
		return err
	}
	err = cfg.PrepareTokens(func() error { return createFirstToken(ctx, a, saved, cfg.TokenFile, address) })
	if err != nil {
		return err
	}
	a.Logf("starting the orchestrator")
	if err := cfg.Apply(ctx); err != nil {
		return err
	}
	api := core.DialAt(cmp.Or(a.Flags.Token, saved.Contexts[setupContext].Token, a.Env("SHARDY_TOKEN")), address)
	err = setDefaultQuotas(ctx, a, api, cfg.DataDir)
	if connect.CodeOf(err) == connect.CodeUnauthenticated {
		a.Logf("the default quotas were not checked, because the context %s has no valid token; see \"shardy tenant set\"", setupContext)
	} else if err != nil {
		return fmt.Errorf("cannot set the default quotas: %w", err)
	}
	if err := history.apply(ctx, api); err != nil {
		return err
	}
	if err := history.tryBackup(ctx, a, api); err != nil {
		return err
	}
	reportHistory(ctx, a, api, cfg)
	a.Logf("waiting for the certificate of %s", cfg.Domain)
	if err := cfg.AwaitCertificate(ctx); err != nil {
		return core.Exitf(core.ExitUnavailable,
			"there is no certificate yet: %w; the orchestrator keeps trying, and \"shardy setup\" tries again at once", err)
	}
	return printSetting(a, "url", "https://"+cfg.Domain)
}

// createFirstToken saves the secret before it writes the token file, and prints it at once, so that no later failure
// leaves a token whose secret nobody has.
func createFirstToken(ctx context.Context, a *core.App, saved *core.Config, file, address string) error {
	token, secret, err := operator.NewToken(&operatorv1.CreateTokenRequest{Name: "root", Role: "admin"})
	if err != nil {
		return err
	}
	err = reload.EditTokens(ctx, file, func(all []operator.Token) ([]operator.Token, error) {
		if len(all) > 0 {
			return nil, fmt.Errorf("another command has just created %s; repeat this one", file)
		}
		saved.Contexts[setupContext] = core.Settings{Address: address, Token: secret}
		saved.Selected = cmp.Or(saved.Selected, setupContext)
		return []operator.Token{token}, a.WriteConfig(saved)
	})
	if err != nil {
		return err
	}
	a.Logf("created the admin token root, and saved it in the context %s; it also logs you in at /login", setupContext)
	return printSetting(a, "token", secret)
}

func printSetting(a *core.App, name, value string) error {
	if a.JSON {
		return a.PrintJSON(map[string]string{name: value})
	}
	return a.PrintFields(name, value)
}

// setDefaultQuotas sets the quotas of all tenants, unless their defaults have ever been changed.
func setDefaultQuotas(ctx context.Context, a *core.App, api *core.Client, dataDir string) error {
	current, err := api.GetTenant(ctx, &operatorv1.GetTenantRequest{Name: tenant.Defaults})
	if err != nil || current.GetTenant().GetChangedUs() != 0 {
		return err
	}
	_, size, err := pebblelog.DiskSpace(dataDir)
	if err != nil {
		return err
	}
	quotas := &eventv1.TenantSettings{MaxOpenJobs: new(uint64(tenantOpenJobs)), MaxStoredBytes: new(size / tenantDivisor)}
	_, err = api.ChangeTenant(ctx, &operatorv1.ChangeTenantRequest{Name: tenant.Defaults, Set: quotas, Reason: "chosen by shardy setup"})
	if err != nil {
		return err
	}
	a.Logf("each tenant may have %d open jobs and store %s", tenantOpenJobs, core.FormatBytes(quotas.GetMaxStoredBytes()))
	return nil
}
