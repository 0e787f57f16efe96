package host

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/shardy-network/orchestrator/actors"
)

// moduleWith returns a module whose only function applies a binary instruction to its two i32 parameters.
func moduleWith(opcode byte) []byte {
	const (
		header    = "\x00asm\x01\x00\x00\x00"
		types     = "\x01\x07\x01\x60\x02\x7f\x7f\x01\x7f"
		functions = "\x03\x02\x01\x00"
		operands  = "\x0a\x09\x01\x07\x00\x20\x00\x20\x01"
		end       = 0x0b
	)
	return append([]byte(header+types+functions+operands), opcode, end)
}

func TestVerdictThatMayBeMiscompiledIsNotReused(t *testing.T) {
	t.Parallel()
	const add, remainder = 0x6a, 0x70
	synctest.Test(t, func(t *testing.T) {
		u := newUpgradingCluster(t, 1)
		defer u.close()
		p := u.members[0]
		p.onDeliver = func(task actors.Task) { p.finish(task, "") }
		p.worker(0, 1)
		p.worker(1, 1)
		for n, c := range []struct {
			rules  uint32
			opcode byte
			want   error
		}{
			{rules: 6, opcode: add},
			{rules: 6, opcode: remainder, want: errMiscompiled},
			{rules: actors.Rules, opcode: remainder},
		} {
			u.setRules(c.rules)
			module, err := p.host.chunks.put(moduleWith(c.opcode))
			if err != nil {
				t.Fatal(err)
			}
			id, cmd := submission(n)
			cmd.GetSubmitJob().Spec.Module = module.Sha256
			p.mustDo(actors.JobAddress(id), cmd)
			<-p.decided
			if err := p.host.chunks.checkVerdict(id); !errors.Is(err, c.want) {
				t.Errorf("rules version %d, opcode %#x: got %v, want %v", c.rules, c.opcode, err, c.want)
			}
		}
	})
}
