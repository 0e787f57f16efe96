package operator_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// trialFunc is a ModuleTrial whose outcome depends only on the sample.
type trialFunc func(canary string) (fuel int, err error)

func (f trialFunc) Trial(_ context.Context, _, _, canary []byte) (operator.TrialResult, error) {
	fuel, err := f(string(canary))
	return operator.TrialResult{Fuel: uint64(fuel)}, err
}

func startWithTrial(t *testing.T, trial trialFunc) *operatortest.World {
	cfg := configWithTokens()
	cfg.Trials = 1
	return operatortest.StartWith(t, cfg, func(d *operator.Deps) { d.Trial = trial })
}

func echoWith(canary string) *operatorv1.AdmitModuleRequest {
	return &operatorv1.AdmitModuleRequest{Module: operatortest.EchoModule, Canary: []byte(canary)}
}

func TestTimeoutsDoNotRefuseAModule(t *testing.T) {
	w := startWithTrial(t, func(canary string) (int, error) {
		if canary == "stalled" {
			return 0, operator.ErrTrialInconclusive
		}
		return 1, nil
	})
	sum := sha256.Sum256(operatortest.EchoModule)
	recorded, err := events.Encode(events.Origin{ID: events.NewCommandID()}, []events.Fact{
		&eventv1.ModuleRefused{Original: sum[:], Code: "timeout", Rewriter: wasm.RewriterVersion},
	})
	if err == nil {
		_, err = w.Log.Append(t.Context(), fmt.Sprintf("module-%x", sum), events.Absent, recorded...)
	}
	if err != nil {
		t.Fatal(err)
	}
	_, err = dial(w, "alice").AdmitModule(t.Context(), echoWith("stalled"))
	wantCode(t, "during the stall", err, connect.CodeUnavailable, "TRIAL_INCONCLUSIVE")
	if _, err := dial(w, "alice").AdmitModule(t.Context(), echoWith("")); err != nil {
		t.Error(err)
	}
}

func TestKnownModuleDoesNotWaitForATrial(t *testing.T) {
	var alice clients
	alice = dial(startWithTrial(t, func(canary string) (_ int, err error) {
		if canary == "slow" {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err = alice.AdmitModule(ctx, echoWith(""))
		}
		return 1, err
	}), "alice")
	other := echoWith("slow")
	other.Module = append(bytes.Clone(other.Module), 0, 2, 1, 'x') // a custom section
	for _, req := range []*operatorv1.AdmitModuleRequest{echoWith(""), other} {
		if _, err := alice.AdmitModule(t.Context(), req); err != nil {
			t.Fatal(err)
		}
	}
}

func TestClientSeesOnlyItsOwnCanaryFuel(t *testing.T) {
	w := startWithTrial(t, func(canary string) (int, error) { return len(canary), nil })
	sum := sha256.Sum256(operatortest.EchoModule)
	for i, step := range []struct {
		token string
		req   *operatorv1.AdmitModuleRequest
		want  uint64
	}{
		{token: "alice", req: echoWith("12345"), want: 5},
		{token: "bob", req: echoWith("12"), want: 2},
		{token: "bob", req: echoWith("12")},
		{token: "bob", req: &operatorv1.AdmitModuleRequest{Sha256: sum[:]}},
		{token: "ops", req: echoWith(""), want: 5},
	} {
		res, err := dial(w, step.token).AdmitModule(t.Context(), step.req)
		if err != nil || res.Module.CanaryFuel != step.want {
			t.Errorf("step %d: got %v, %v, want the fuel %d", i, res, err, step.want)
		}
	}
	list, err := dial(w, "bob").ListModules(t.Context(), &operatorv1.ListModulesRequest{})
	if err != nil || len(list.Modules) != 1 || list.Modules[0].CanaryFuel != 0 {
		t.Errorf("list: %v, %v", list, err)
	}
}

func TestOnlyStaffMaySendModuleOfARuntimesSize(t *testing.T) {
	soaktest.SkipShort(t)
	w := startWithTrial(t, func(string) (int, error) { return 1, nil })
	large := &operatorv1.AdmitModuleRequest{Module: make([]byte, 55<<20)}
	for token, want := range map[string]string{"alice": "must be 1 byte to 32 MiB long", "ops": "wasm: "} {
		if _, err := dial(w, token).AdmitModule(t.Context(), large); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", token, err, want)
		}
	}
}
