package gateway_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestOnlyEarlierARMWorkersAreLimitedToPortableModules(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		arch, engine string // Without an engine, the agent reports that of this release.
		want         bool
	}{{arch: "arm64", engine: "wazero", want: true}, {arch: "arm64"}, {arch: "amd64", engine: "wazero"}} {
		r := newRig(t, nil)
		key, _, _ := startAgent(t, r, func(cfg *agent.Config) {
			if cfg.Profile == nil {
				cfg.Profile = &eventv1.Profile{}
			}
			cfg.Profile.Arch = c.arch
			cfg.Profile.Engine = c.engine
		})
		if got := r.host.waitReady(t, key).PortableOnly; got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
