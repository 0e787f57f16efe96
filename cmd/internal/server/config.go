package server

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"

	"github.com/shardy-network/orchestrator/cmd/internal/server/autotls"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// ConfigFile is the file that the unit passes to "shardy serve --config".
const ConfigFile = "/etc/shardy/serve.json"

const maxConfigBytes = 1 << 20

// A Config is a change of ConfigFile that has yet to be applied. Its fields are some of the resulting settings.
type Config struct {
	Domain     string `json:"domain"`
	Name       string `json:"operator-name"`
	Listen     string `json:"listen"`
	HTTPListen string `json:"http-listen"`
	DataDir    string `json:"data-dir"`
	TokenFile  string `json:"tokens"`

	KeepHistory    string `json:"keep-history"`
	DiscardHistory bool   `json:"discard-history"`
	BackupTo       string `json:"backup-to"`

	before, after []byte // the file's content
}

// Plan returns the configuration with the given settings replaced, and all others kept. It writes nothing.
func Plan(changes map[string]any) (*Config, error) {
	before, err := written.File(ConfigFile, maxConfigBytes)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%s is missing; install the package shardy-server, or use \"shardy serve --domain\"", ConfigFile)
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("%w; run this command as root", err)
	case err != nil:
		return nil, err
	}
	return merge(before, changes)
}

func merge(before []byte, changes map[string]any) (*Config, error) {
	fields, err := written.Fields(before)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", ConfigFile, err)
	}
	settings := map[string]any{"public": true}
	for name, field := range fields {
		settings[name] = json.RawMessage(field.Value)
	}
	maps.Copy(settings, changes)
	var after bytes.Buffer
	encoder := json.NewEncoder(&after)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(settings); err != nil {
		return nil, fmt.Errorf("%s: %w", ConfigFile, err)
	}
	c := &Config{Listen: "127.0.0.1:7420", HTTPListen: autotls.DefaultHTTPListen, before: before, after: after.Bytes()}
	if err := json.Unmarshal(c.after, c); err != nil {
		return nil, fmt.Errorf("%s: %w", ConfigFile, err)
	}
	switch {
	case c.Domain == "" || c.Name == "":
		return nil, errors.New("the project needs a domain and a name; give --domain and --name")
	case c.TokenFile == "" || c.DataDir == "":
		return nil, fmt.Errorf("%s must set \"tokens\" and \"data-dir\"", ConfigFile)
	case c.KeepHistory != "" && c.BackupTo == "" && !c.DiscardHistory:
		return nil, errors.New("--keep-history removes old events for good; give --backup-to, which keeps them for audits, or --discard-history")
	case c.KeepHistory == "" && c.DiscardHistory:
		return nil, errors.New("--discard-history requires the period to keep; give --keep-history, or --discard-history=false")
	}
	return c, nil
}
