package cli

import (
	"context"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// An admissionFilter sees the admissions of resumable modules before the host does.
type admissionFilter struct {
	operator.Orchestrator
	filter func(*eventv1.AdmitModule) error
}

func (f admissionFilter) Do(ctx context.Context, to actors.Address, cmd *eventv1.Command) (any, error) {
	if admit := cmd.GetAdmitModule(); admit.GetResumable() {
		if err := f.filter(admit); err != nil {
			return nil, err
		}
	}
	return f.Orchestrator.Do(ctx, to, cmd)
}

func TestRunWithoutAResumableModule(t *testing.T) {
	for cause, filter := range map[string]func(*eventv1.AdmitModule) error{
		"upgrad": func(*eventv1.AdmitModule) error { return host.ErrUpgrading },
		"cannot run in segments": func(*eventv1.AdmitModule) error {
			return &operator.ModuleRefusal{Code: "unsupported", Detail: "the program cannot run in segments"}
		},
		"earlier release": func(m *eventv1.AdmitModule) error {
			m.Resumable = false
			return nil
		},
	} {
		t.Run(cause, func(t *testing.T) {
			s := newScript(t)
			s.env["SHARDY_ADDRESS"] = operatortest.StartWith(t, scriptConfig(), func(d *operator.Deps) {
				d.Orchestrator = admissionFilter{Orchestrator: d.Orchestrator, filter: filter}
			}).URL
			s.write("in", []byte("text"))
			s.check("run program.wasm --input in --segment 1m", core.ExitRefused, cause)
			s.expectNothingSubmitted()
			s.check("run program.wasm --input in --time-limit 1h", core.ExitOK, "")
			if !strings.Contains(s.err, "without segments") || s.out != "text" {
				t.Errorf("got %q and the messages\n%s", s.out, s.err)
			}
		})
	}
}
