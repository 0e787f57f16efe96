package orchestrator

import (
	"errors"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
)

func TestClusterConfigValidation(t *testing.T) {
	for what, c := range map[string]struct {
		change func(*Config)
		want   string // substring of the error; empty if the configuration is valid
	}{
		"valid":                    {func(*Config) {}, ""},
		"without secrets":          {func(c *Config) { c.Cluster.Secrets = nil }, "secrets"},
		"with its own log":         {func(c *Config) { c.LogURL = "" }, "--log"},
		"without a data directory": {func(c *Config) { c.DataDir = "" }, "data directory"},
		"with its own blobs":       {func(c *Config) { c.BlobURL = "" }, "--blob-url"},
		"with blobs in memory":     {func(c *Config) { c.BlobURL = "mem://" }, "--blob-url"},
		"without a name":           {func(c *Config) { c.Node = "" }, "--node"},
		"with the default name":    {func(c *Config) { c.Node = "node" }, "--node"},
		"on all addresses":         {func(c *Config) { c.Cluster.Listen = "0.0.0.0:7440" }, "--cluster-announce"},
		"on all, with announce":    {func(c *Config) { c.Cluster.Listen, c.Cluster.Announce = ":7440", "anna:7440" }, ""},
		"announcing a wildcard":    {func(c *Config) { c.Cluster.Announce = "[::]:7440" }, "unreachable"},
		"announcing port zero":     {func(c *Config) { c.Cluster.Announce = "anna:0" }, "unreachable"},
		"listening on no port":     {func(c *Config) { c.Cluster.Listen = "127.0.0.1" }, "host:port"},
		"with a port out of range": {func(c *Config) { c.Cluster.Listen = "127.0.0.1:70000" }, "65535"},
		"with a URL of a file":     {func(c *Config) { c.Cluster.URL = "file:///etc" }, "http://host:port"},
	} {
		cfg := Config{
			LogURL: "esdb://127.0.0.1:2113?tls=false", DataDir: "a", BlobURL: "shared", Node: "a",
			Cluster: &ClusterConfig{Secrets: new(identity.Cluster)},
		}
		c.change(&cfg)
		err := cfg.Validate()
		if c.want == "" && err != nil {
			t.Errorf("%s: %v", what, err)
		}
		if c.want != "" && (!errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, want %q", what, err, c.want)
		}
	}
}

func TestPublicURL(t *testing.T) {
	for _, c := range []struct {
		cfg    ClusterConfig
		served string
		tls    bool
		want   string
	}{
		{ClusterConfig{}, "127.0.0.1:7420", false, "http://127.0.0.1:7420"},
		{ClusterConfig{}, "[::]:7420", true, "https://127.0.0.1:7420"},
		{ClusterConfig{Announce: "anna:7440"}, "0.0.0.0:7420", false, "http://anna:7420"},
		{ClusterConfig{Announce: "[fd00::1]:7440"}, "[::]:7420", false, "http://[fd00::1]:7420"},
		{ClusterConfig{Announce: "anna:7440", URL: "https://shardy.example"}, "0.0.0.0:7420", false, "https://shardy.example"},
	} {
		if got := c.cfg.PublicURL(c.served, c.tls); got != c.want {
			t.Errorf("%+v on %s: %s, want %s", c.cfg, c.served, got, c.want)
		}
	}
}
