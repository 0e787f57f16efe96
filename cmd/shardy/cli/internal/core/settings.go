package core

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// DefaultAddress is the default address of an orchestrator's API.
const DefaultAddress = "http://127.0.0.1:7420"

// Settings select an orchestrator and the credentials for it.
type Settings struct {
	Address string `json:"address"` // one address, or a comma-separated list for a cluster
	Token   string `json:"token,omitempty"`
	Genesis string `json:"genesis,omitempty"` // hash of the ledger's block 0, against which responses are verified
	Context string `json:"-"`
}

// maxConfigFile is the maximum size of the config file, in bytes.
const maxConfigFile = 1 << 20

// Config is the content of the config file, which stores the saved contexts.
type Config struct {
	Selected string              `json:"selected,omitempty"`
	Contexts map[string]Settings `json:"contexts"`
}

// A Setting is a value together with its source.
type Setting struct {
	Value  string `json:"value"`
	Source string `json:"source"` // "flag", "env NAME", "context NAME", "selected", "default" or "unset"
}

// ResolvedSettings are the settings in effect for this invocation.
type ResolvedSettings struct {
	Context Setting `json:"context"`
	Address Setting `json:"address"`
	Token   Setting `json:"token"`
	Genesis Setting `json:"genesis"`
}

func (a *App) configPath() (string, error) {
	dir := a.Env("XDG_CONFIG_HOME")
	if dir == "" && runtime.GOOS == "windows" {
		dir = a.Env("APPDATA")
	}
	if dir == "" {
		home := a.Env("HOME")
		if home == "" {
			return "", Usagef("neither XDG_CONFIG_HOME nor HOME is set")
		}
		dir = filepath.Join(home, ".config")
	}
	return filepath.Join(dir, "shardy", "config.json"), nil
}

// ReadConfig reads the config file. A missing file is an empty config. Because the file contains
// tokens, ReadConfig rejects one that other users can access.
func (a *App) ReadConfig() (*Config, error) {
	cfg := &Config{Contexts: map[string]Settings{}}
	name, err := a.configPath()
	if err != nil {
		return cfg, nil // Without a home directory there are no saved contexts.
	}
	info, err := os.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return cfg, nil
	}
	if err != nil {
		return nil, err
	}
	if runtime.GOOS != "windows" && info.Mode().Perm()&0o077 != 0 {
		return nil, Exitf(ExitRefused, "%s contains tokens and is accessible by other users: run chmod 600 on it", name)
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

// WriteConfig replaces the config file atomically.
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

// ResolveSettings returns the settings in effect. In order of precedence, they come from flags, the
// environment, the saved context and the defaults.
func (a *App) ResolveSettings() (ResolvedSettings, error) {
	cfg, err := a.ReadConfig()
	if err != nil {
		return ResolvedSettings{}, err
	}
	r := ResolvedSettings{
		Context: firstSet(Setting{Value: a.Flags.Context, Source: "flag"}, Setting{
			Value:  a.Env("SHARDY_CONTEXT"),
			Source: "env SHARDY_CONTEXT",
		}, Setting{Value: cfg.Selected, Source: "selected"}),
	}
	saved, ok := cfg.Contexts[r.Context.Value]
	if !ok && r.Context.Value != "" {
		return ResolvedSettings{}, Exitf(ExitUsage, "context %q does not exist: see \"shardy context list\"", r.Context.Value)
	}
	from := "context " + r.Context.Value
	r.Address = firstSet(Setting{Value: a.Flags.Address, Source: "flag"}, Setting{
		Value:  a.Env("SHARDY_ADDRESS"),
		Source: "env SHARDY_ADDRESS",
	},
		Setting{Value: saved.Address, Source: from}, Setting{Value: DefaultAddress, Source: "default"})
	r.Token = firstSet(Setting{Value: a.Flags.Token, Source: "flag"}, Setting{
		Value:  a.Env("SHARDY_TOKEN"),
		Source: "env SHARDY_TOKEN",
	}, Setting{Value: saved.Token, Source: from})
	r.Genesis = firstSet(Setting{Value: saved.Genesis, Source: from})
	all, err := cmdline.CleanAddresses(r.Address.Value)
	r.Address.Value = strings.Join(all, ",")
	return r, err
}

func firstSet(choices ...Setting) Setting {
	for _, c := range choices {
		if c.Value != "" {
			return c
		}
	}
	return Setting{Value: "", Source: "unset"}
}

// MaskToken returns a placeholder that reveals only the length of token, or "" if token is empty.
func MaskToken(token string) string {
	if token == "" {
		return ""
	}
	return fmt.Sprintf("(%d characters)", len(token))
}
