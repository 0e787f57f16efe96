package toolchain

import (
	"context"
	"errors"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental/table"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/memory64"
)

// launchedThreads gives a launched program its threads. Each is a goroutine, and only one runs at a time. Nothing counts fuel
// here, so a thread runs until it waits or yields.
type launchedThreads struct {
	current uint32                   // the stack of the running thread
	waiting map[uint32]chan struct{} // by stack
	result  chan error               // receives the end of the program
}

// runWithThreads runs a program to its end. The goroutines of its other threads stay blocked until this process ends too.
func runWithThreads(ctx context.Context, engine wazero.Runtime, module []byte, config wazero.ModuleConfig) error {
	l := &launchedThreads{waiting: map[uint32]chan struct{}{}, result: make(chan error, 1)}
	_, err := engine.NewHostModuleBuilder("shardy").NewFunctionBuilder().WithFunc(l.switchStack).Export(memory64.SwitchImport).Instantiate(ctx)
	if err != nil {
		return err
	}
	go func() {
		_, err := engine.InstantiateWithConfig(ctx, module, config)
		l.result <- err
	}()
	return <-l.result
}

// switchStack implements memory64.SwitchImport. A stack's first word is 0 while it has no calls. That of the main thread, which has
// the number 0, always has some.
func (l *launchedThreads) switchStack(ctx context.Context, m api.Module, stack, entry, _, _ uint32) {
	if stack == l.current {
		return
	}
	turn := make(chan struct{})
	l.waiting[l.current] = turn
	if l.current != 0 {
		m.Memory().WriteUint32Le(l.current, 1)
	}
	l.current = stack
	if saved, _ := m.Memory().ReadUint32Le(stack); saved != 0 || stack == 0 {
		close(l.waiting[stack])
	} else {
		go func() {
			_, err := table.LookupFunction(m, 0, entry, nil, nil).Call(ctx)
			if err == nil {
				err = errors.New("a thread has an exception that it did not catch")
			}
			l.result <- err
		}()
	}
	<-turn
}
