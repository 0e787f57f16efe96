package sharing

import "github.com/shardy-network/orchestrator/gateway/agent/sandbox"

// A box is a sandbox and its state in the plan.
type box struct {
	*sandbox.Sandbox
}

func newBox(config sandbox.Config) (*box, error) {
	s, err := sandbox.New(config)
	return &box{Sandbox: s}, err
}

func (b *box) suspend(suspended bool) { b.Suspend(suspended) }
