package admincmd

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// ContextCommand returns "shardy context".
func ContextCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{
		Use: "context", Short: "Manage saved connection settings",
		Long: "A context is a named address and token, optionally with the hash of the ledger's genesis. Contexts are stored in\n" + "$XDG_CONFIG_HOME/shardy/config.json (mode 0600). A context for a cluster can list several addresses; if one is\n" + "unavailable, the next is tried.\n\n" + "Flags override the environment (SHARDY_ADDRESS, SHARDY_TOKEN, SHARDY_CONTEXT), which overrides the context.",
	}
	c.AddCommand(contextAdd(a), contextList(a), contextSelect(a), contextShow(a), contextRemove(a))
	return c
}

func contextAdd(a *core.App) *cobra.Command {
	var s core.Settings
	var stdin bool
	var c *cobra.Command
	c = &cobra.Command{
		Use: "add NAME", Short: "Save a context, and select it if no other is selected", Args: cobra.ExactArgs(1),
		Example: "  shardy context add prod --to https://shardy.example --token-stdin < token.txt\n" +
			"  shardy context add all --to http://anna:7420,http://bert:7420",
		RunE: a.RunE(func(_ context.Context, args []string) error {
			name := args[0]
			if name == "" || len(name) > 64 || strings.ContainsAny(name, " \t\n/") {
				return core.Usagef("invalid context name %q: want 1 to 64 characters without spaces or slashes", name)
			}
			if a.Flags.Address != "" && !c.Flags().Changed("to") {
				s.Address = a.Flags.Address
			}
			all, err := cmdline.CleanAddresses(s.Address)
			if err != nil {
				return err
			}
			if s.Genesis != "" && !core.IsHex32(s.Genesis) {
				return core.Usagef("--genesis %q: want the hash that \"shardy genesis show\" prints", s.Genesis)
			}
			s.Address = strings.Join(all, ",")
			s.Token = a.Flags.Token
			if stdin {
				data, err := a.Workspace().ReadInput("-", core.MaxKeyFile)
				if err != nil {
					return err
				}
				s.Token = written.Line(data)
				if s.Token == "" {
					return core.Usagef("--token-stdin: want one line with a token")
				}
			}
			return editConfig(a, name, "added", func(cfg *core.Config) error {
				if _, ok := cfg.Contexts[name]; ok && !a.Yes {
					return core.Exitf(core.ExitRefused, "context %q already exists: use --yes to replace it", name)
				}
				cfg.Contexts[name] = s
				if cfg.Selected == "" {
					cfg.Selected = name
				}
				return nil
			})
		}),
	}
	c.Flags().StringVar(&s.Address, "to", core.DefaultAddress,
		"URL of the orchestrator's API, or a comma-separated list for a cluster")
	c.Flags().BoolVar(&stdin, "token-stdin", false, "read the token from stdin")
	c.Flags().StringVar(&s.Genesis,
		"genesis", "", "hash of the ledger's genesis, against which the orchestrator's ledger responses are verified")
	return c
}

// editConfig applies edit to the config file and reports the action on the named context.
func editConfig(a *core.App, name, action string, edit func(*core.Config) error) error {
	cfg, err := a.ReadConfig()
	if err != nil {
		return err
	}
	if err := edit(cfg); err != nil {
		return err
	}
	return workcmd.ReportDone(a, a.WriteConfig(cfg), name, action)
}

// savedContext is one row of the output of "context list".
type savedContext struct {
	Name     string `json:"name"`
	Address  string `json:"address"`
	Token    bool   `json:"token"`
	Selected bool   `json:"selected"`
}

func contextList(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the saved contexts", Args: cobra.NoArgs, Example: "  shardy context list",
		RunE: a.RunE(func(context.Context, []string) error {
			cfg, err := a.ReadConfig()
			if err != nil {
				return err
			}
			rows := []savedContext{}
			for _, name := range slices.Sorted(maps.Keys(cfg.Contexts)) {
				s := cfg.Contexts[name]
				rows = append(rows, savedContext{
					Name:     name,
					Address:  safetext.RedactPasswords(s.Address),
					Token:    s.Token != "",
					Selected: name == cfg.Selected,
				})
			}
			if a.JSON {
				return a.PrintJSON(map[string]any{"contexts": rows})
			}
			return a.PrintTable("NAME ADDRESS TOKEN SELECTED", func(row func(...any)) {
				for _, r := range rows {
					row(r.Name, r.Address, textIf(r.Token, "yes"), textIf(r.Selected, "*"))
				}
			})
		}),
	}
}

func contextSelect(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use:     "select NAME",
		Short:   "Make a context the default",
		Args:    cobra.ExactArgs(1),
		Example: "  shardy context select prod",
		RunE: a.RunE(func(_ context.Context, args []string) error {
			return editConfig(a, args[0], "selected", func(cfg *core.Config) error {
				if _, ok := cfg.Contexts[args[0]]; !ok {
					return core.Exitf(core.ExitNotFound, "context %q does not exist", args[0])
				}
				cfg.Selected = args[0]
				return nil
			})
		}),
	}
}

func contextShow(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "show", Short: "Show the address and token in effect, and their source", Args: cobra.NoArgs,
		Example: "  shardy context show",
		RunE: a.RunE(func(context.Context, []string) error {
			r, err := a.ResolveSettings()
			if err != nil {
				return err
			}
			r.Address.Value, r.Token.Value = safetext.RedactPasswords(r.Address.Value), core.MaskToken(r.Token.Value)
			if a.JSON {
				return a.PrintJSON(r)
			}
			return a.PrintTable("WHAT VALUE SOURCE", func(row func(...any)) {
				row("context", r.Context.Value, r.Context.Source)
				row("address", r.Address.Value, r.Address.Source)
				row("token", r.Token.Value, r.Token.Source)
				row("genesis", r.Genesis.Value, r.Genesis.Source)
			})
		}),
	}
}

func contextRemove(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use:     "remove NAME",
		Short:   "Remove a context and its token",
		Args:    cobra.ExactArgs(1),
		Example: "  shardy context remove old --yes",
		RunE: a.RunE(func(_ context.Context, args []string) error {
			cfg, err := a.ReadConfig()
			if err != nil {
				return err
			}
			if _, ok := cfg.Contexts[args[0]]; !ok {
				return core.Exitf(core.ExitNotFound, "context %q does not exist", args[0])
			}
			if err := a.Confirm("remove context %q and its token", args[0]); err != nil {
				return err
			}
			delete(cfg.Contexts, args[0])
			if cfg.Selected == args[0] {
				cfg.Selected = ""
			}
			return workcmd.ReportDone(a, a.WriteConfig(cfg), args[0], "removed")
		}),
	}
}
