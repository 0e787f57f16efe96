package link

import (
	"github.com/shardy-network/orchestrator/actors/x/wasmbin"
	"github.com/shardy-network/orchestrator/actors/x/wasmbin/op"
)

// unwind makes every function return once the program has called proc_exit.
func (l *linker) unwind() {
	var exits []uint32
	for f, i := range l.Imports {
		if i.Name == "proc_exit" {
			exits = append(exits, uint32(f))
		}
	}
	mayExit := l.calls.Reversed().Reachable(exits)
	l.Edit(l.own, func(_ int, e *wasmbin.Editor) {
		for !e.Done() {
			i := e.Next()
			if !i.IsCall() || !mayExit[l.calls.Target(i)] || l.isGo && !l.isUncheckedByGo(e.Code, i) {
				continue
			}
			b := e.Asm().GetGlobal(l.exited).Op(op.If, op.Void)
			e.Insert(i.End, appendPlaceholders(b, e.Results, goUnwinds).Op(op.Return, op.End))
		}
	})
}
