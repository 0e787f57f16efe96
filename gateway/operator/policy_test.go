package operator_test

import (
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

func TestPolicyKeepsFieldsThatAChangeDoesNotState(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	root := dial(w, "root")
	change := func(p *eventv1.Policy, stated string) error {
		_, err := root.ChangePolicy(t.Context(), &operatorv1.ChangePolicyRequest{Policy: p, Reason: "r", StatedFields: stated})
		return err
	}
	check := func(err error, want string) {
		t.Helper()
		res, getErr := root.GetPolicy(t.Context(), &operatorv1.GetPolicyRequest{})
		if err != nil || getErr != nil {
			t.Fatal(err, getErr)
		}
		p := res.Policy
		got := fmt.Sprint(p.MaxFuel, p.RetentionMs, p.Stress.WaitForStragglers, p.Admission.Quarantine.GetDisabled())
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	earlier := policy.Default()
	earlier.MaxFuel = 1000
	earlier.Admission.Quarantine = nil
	full := proto.CloneOf(earlier)
	full.RetentionMs = 86400000
	full.Stress.WaitForStragglers = true
	full.Admission.Quarantine = &eventv1.QuarantinePolicy{Disabled: true}
	check(change(full, ""), "1000 86400000 true true")
	wantCode(t, "a change that may be meant as a reset", change(earlier, ""), connect.CodeInvalidArgument, "INVALID")
	earlier.MaxFuel = 2000
	check(change(earlier, ""), "2000 86400000 true true")
	check(change(earlier, "max_fuel"), "2000 86400000 true true")
	check(change(earlier, "stress.wait_for_stragglers,admission.quarantine"), "2000 86400000 false false")

	body := `{"reason": "r", "policy": {"retentionMs": 0,` + protojson.Format(earlier)[1:] + "}"
	url := w.URL + op.SystemServiceChangePolicyProcedure
	res, err := operatortest.Client("root").Post(url, "application/json", strings.NewReader(body))
	check(err, "2000 0 false false")
	res.Body.Close()

	// A client that knows the fields, but cannot state them, edits the policy that it has read.
	earlier.RetentionMs = 86400000
	check(change(earlier, ""), "2000 86400000 false false")
	read, err := root.GetPolicy(t.Context(), &operatorv1.GetPolicyRequest{})
	if err != nil {
		t.Fatal(err)
	}
	read.Policy.RetentionMs = 0
	read.Policy.MaxFuel = 3000
	check(change(read.Policy, ""), "3000 0 false false")
}
