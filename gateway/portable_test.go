package gateway_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestOnlyEarlierWorkersAreLimitedToPortableModules(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		arch, engine string // Without an engine, the agent reports that of this release.
		version      string
		want         bool
	}{
		{arch: "arm64", engine: "wazero", want: true},
		{arch: "amd64", engine: "wazero", version: "shardy/(devel)", want: true},
		{arch: "amd64", engine: "wazero", version: "shardy/v0.0.0-20261230013448-0123456789ab", want: true},
		{arch: "amd64", engine: "wazero", version: "shardy/v0.0.0-20270101000000-0123456789ab+dirty"},
		{arch: "riscv64", engine: "wazero"},
		{arch: "arm64"},
		{arch: "amd64"},
	} {
		r := newRig(t, nil)
		key, _, _ := startAgent(t, r, func(cfg *agent.Config) {
			if cfg.Profile == nil {
				cfg.Profile = &eventv1.Profile{}
			}
			cfg.Profile.Arch = c.arch
			cfg.Profile.Engine = c.engine
			cfg.Profile.Agent = c.version
		})
		if got := r.host.waitReady(t, key).PortableOnly; got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
