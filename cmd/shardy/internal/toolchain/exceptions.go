package toolchain

import (
	"errors"
	"strings"

	"github.com/shardy-network/orchestrator/actors/x/wasmbin"
	"github.com/shardy-network/orchestrator/actors/x/wasmbin/op"
)

// withoutExceptions returns a program in which a throw traps, so that wazero can run it. The handlers become dead code.
func withoutExceptions(program []byte) ([]byte, error) {
	return wasmbin.Catch(func() []byte {
		m := wasmbin.Decode(program, wasmbin.Dialect{Exceptions: true})
		m.Edit(len(m.Functions), func(_ int, e *wasmbin.Editor) {
			for !e.Done() {
				switch i := e.Next(); i.Op {
				case op.Try:
					e.Replace(i, e.Asm().Op(op.Block).Signed(i.Value))
				case op.Catch, op.CatchAll:
					e.Replace(i, e.Asm().Index(op.Br, 0))
				case op.Delegate:
					e.Replace(i, e.Asm().Op(op.End))
				case op.Throw, op.Rethrow:
					e.Replace(i, e.Asm().Op(op.Unreachable))
				}
			}
		})
		m.RemoveExceptions()
		return m.Encode()
	})
}

// explainThrow names the cause of a trap whose stack trace shows a throw.
func explainThrow(trap error) error {
	if text := trap.Error(); strings.Contains(text, "_Unwind_RaiseException") || strings.Contains(text, "__wasm_longjmp") {
		return errors.New("exceptions and longjmp work only in a job: run the program with `shardy wasm run`")
	}
	return trap
}
