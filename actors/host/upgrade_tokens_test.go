package host

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/actors/token"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// An old member would keep accepting a revoked token, and would leave these streams out of its Merkle tree.
func TestTokensReloadsAndRuntimesWaitForTheUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newUpgradingCluster(t, 2)
		defer u.close()
		reloads := actors.Address{Room: actors.ReloadType, ID: strings.Repeat("a", 64)}
		for _, want := range []error{ErrUpgrading, nil} {
			for _, c := range []struct {
				to  actors.Address
				cmd *eventv1.Command
			}{
				{token.Address, story.Command(0, &eventv1.CreateToken{Name: "ci", Role: "viewer", TokenSha256: make([]byte, 32)})},
				{token.Address, story.Command(0, &eventv1.RevokeToken{Name: "ci", FileAdmins: 1})},
				{actors.RuntimesAddress, story.Command(0, &eventv1.AddRuntime{Runtime: &eventv1.Runtime{
					Name: "python", Version: "3", Protocol: 1, FuelLimit: 1, Module: make([]byte, 32),
				}})},
				{reloads, story.Command(0, &eventv1.RecordReload{Reload: &eventv1.ConfigReloaded{Node: "a", File: "tokens", AtUs: 1}})},
			} {
				if _, err := u.members[0].host.Do(t.Context(), c.to, c.cmd); !errors.Is(err, want) {
					t.Errorf("%v: got %v, want %v", c.cmd, err, want)
				}
			}
			u.setRules(actors.Rules)
		}
	})
}
