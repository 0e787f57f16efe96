package core

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/redact"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// DefaultAddress is where an orchestrator listens unless it is told otherwise.
const DefaultAddress = "http://127.0.0.1:7420"

// settings say which orchestrator to speak to, and as whom.
type Settings struct {
	Address string `json:"address"` // of the processes of one cluster: several, with commas
	Token   string `json:"token,omitempty"`
	Genesis string `json:"genesis,omitempty"` // hash of the ledger's block 0 that its answers are held against
	Context string `json:"-"`
}

// maxBook bounds the file of saved contexts.
const maxConfigFile = 1 << 20

// book is the file of saved contexts.
type Config struct {
	Selected string              `json:"selected,omitempty"`
	Contexts map[string]Settings `json:"contexts"`
}

// sourced is a setting and where it came from.
type Setting struct {
	Value  string `json:"value"`
	Source string `json:"source"` // flag, env NAME, context NAME, default
}

// resolved is what holds for this run.
type ResolvedSettings struct {
	Context Setting `json:"context"`
	Address Setting `json:"address"`
	Token   Setting `json:"token"`
	Genesis Setting `json:"genesis"`
}

func (a *App) configPath() (string, error) {
	dir := a.Env("XDG_CONFIG_HOME")
	if dir == "" {
		home := a.Env("HOME")
		if home == "" {
			return "", Usagef("neither XDG_CONFIG_HOME nor HOME is set")
		}
		dir = filepath.Join(home, ".config")
	}
	return filepath.Join(dir, "shardy", "config.json"), nil
}

// readBook reads the saved contexts. It refuses a file that others can read: it holds tokens.
func (a *App) ReadConfig() (*Config, error) {
	cfg := &Config{Contexts: map[string]Settings{}}
	name, err := a.configPath()
	if err != nil {
		return cfg, nil // no home, no contexts
	}
	info, err := os.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return cfg, nil
	}
	if err != nil {
		return nil, err
	}
	if info.Mode().Perm()&0o077 != 0 {
		return nil, Exitf(ExitRefused, "%s holds tokens and others can read it: chmod 600 it", name)
	}
	data, err := written.File(name, maxConfigFile)
	if err != nil {
		return nil, err
	}
	if err := written.JSON(data, cfg); err != nil {
		return nil, Exitf(ExitUsage, "%s: %w", name, err)
	}
	if cfg.Contexts == nil {
		cfg.Contexts = map[string]Settings{}
	}
	return cfg, nil
}

// writeBook replaces the file as a whole.
func (a *App) WriteConfig(cfg *Config) error {
	name, err := a.configPath()
	if err != nil {
		return err
	}
	data, err := json.MarshalIndent(cfg, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return err
	}
	return durable.Replace(name, data, []byte{'\n'})
}

// resolve applies flag before environment before file before default.
func (a *App) ResolveSettings() (ResolvedSettings, error) {
	cfg, err := a.ReadConfig()
	if err != nil {
		return ResolvedSettings{}, err
	}
	r := ResolvedSettings{
		Context: firstSet(Setting{a.Flags.Context, "flag"}, Setting{a.Env("SHARDY_CONTEXT"), "env SHARDY_CONTEXT"}, Setting{cfg.Selected, "selected"}),
	}
	saved, ok := cfg.Contexts[r.Context.Value]
	if !ok && r.Context.Value != "" {
		return ResolvedSettings{}, Exitf(ExitUsage, "no context %q: see shardy context list", r.Context.Value)
	}
	from := "context " + r.Context.Value
	r.Address = firstSet(Setting{a.Flags.Address, "flag"}, Setting{a.Env("SHARDY_ADDRESS"), "env SHARDY_ADDRESS"},
		Setting{saved.Address, from}, Setting{DefaultAddress, "default"})
	r.Token = firstSet(Setting{a.Flags.Token, "flag"}, Setting{a.Env("SHARDY_TOKEN"), "env SHARDY_TOKEN"}, Setting{saved.Token, from})
	r.Genesis = firstSet(Setting{saved.Genesis, from})
	all, err := CleanAddresses(r.Address.Value)
	r.Address.Value = strings.Join(all, ",")
	return r, err
}

func firstSet(choices ...Setting) Setting {
	for _, c := range choices {
		if c.Value != "" {
			return c
		}
	}
	return Setting{"", "unset"}
}

// CleanAddress takes a URL, or host:port for short.
func CleanAddress(s string) (string, error) {
	if !strings.Contains(s, "://") {
		s = "http://" + s
	}
	u, err := url.Parse(s)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return "", Usagef("address %q: want http://host:port", redact.Passwords(s))
	}
	return strings.TrimSuffix(s, "/"), nil
}

// masked shows that there is a token, not which.
func MaskToken(token string) string {
	if token == "" {
		return ""
	}
	return fmt.Sprintf("(%d characters)", len(token))
}
