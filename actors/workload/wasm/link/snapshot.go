package link

import (
	"bytes"
	"encoding/binary"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// snapshotBlock is the size in bytes of the blocks that a snapshot omits if they are zero. Smaller blocks give
// more data segments, which engines are slow to instantiate.
const snapshotBlock = 1024

// Snapshot returns an ordinary program that begins with the memory and the globals that the initialiser of
// program has left. The argument output is that of the job of [Initialiser]. The result has the settings of
// program, which may differ from those of that job.
//
// The state of the WASI host is not saved, so Snapshot refuses an initialiser that has changed it in a way
// that a task could notice. Only the clocks go on. An initialiser may draw random numbers only if the program
// exports shardy_reseed, which the result calls before _start. Errors are of type *wasm.Error.
func Snapshot(program, output []byte) ([]byte, error) {
	return wasmbin.CatchAs[wasm.Error](func() []byte {
		m := parse(program)
		m.checkSnapshotSupport()
		size := len(output) - StateBytes - (firstGlobalSlot+len(m.Globals))*slotBytes
		if size <= 0 || size&0xffff != 0 {
			wasmbin.Fail(wasm.ErrMalformed, "%d bytes are not the output of the program's initialiser", len(output))
		}
		memory, state, slots := output[:size], output[size:][:StateBytes], output[size+StateBytes:]
		checkHostState(state, slots, m.hasProcedure(reseedExport))

		m.saveMemory(memory)
		m.saveGlobals(slots[firstGlobalSlot*slotBytes:])
		m.Start = nil // the start function has run
		m.startWith(reseedExport, "_start")
		m.DeleteExports(reactorExport, initExport, reseedExport)
		snapshot := m.encodeProgram()
		if elapsed := state[stateElapsed:][:8]; binary.LittleEndian.Uint64(elapsed) != 0 {
			snapshot = asm(snapshot).Custom(clockSection, elapsed)
		}
		if len(snapshot) > MaxRuntime {
			wasmbin.Fail(wasm.ErrTooLarge, "the snapshot has %d bytes, but a program may have %d: do less in %s", len(snapshot), MaxRuntime, initExport)
		}
		return snapshot
	})
}

// checkHostState refuses an initialiser whose effects on the WASI host a snapshot would lose or repeat.
func checkHostState(state, slots []byte, reseeds bool) {
	word := func(b []byte, at int) uint32 { return binary.LittleEndian.Uint32(b[at:]) }
	switch {
	case word(slots, exitedSlot*slotBytes) != 0:
		wasmbin.Fail(ErrSnapshot, "%s exits instead of returning", initExport)
	case word(slots, resultSlot*slotBytes) != 0:
		wasmbin.Fail(ErrSnapshot, "%s writes to standard output", initExport)
	case word(state, stateDescriptors) != 0:
		wasmbin.Fail(ErrSnapshot, "%s reads standard input, which differs for each chunk", initExport)
	case state[stateChanged] != 0:
		wasmbin.Fail(ErrSnapshot, "%s creates a file or a directory, or changes one", initExport)
	case word(state, stateSeeded) != 0 && !reseeds:
		wasmbin.Fail(ErrSnapshot, "%s draws random numbers, so that all chunks would get the same ones: export a function %s that seeds its generators again",
			initExport, reseedExport)
	}
	initial := [maxDescriptors]uint32{stdinNode, stdoutNode, stderrNode, rootNode}
	for fd, want := range initial {
		if node := word(state, stateDescriptors+fd*descriptorBytes+8) & (1<<26 - 1); node != want && want == 0 {
			wasmbin.Fail(ErrSnapshot, "%s leaves descriptor %d open", initExport, fd)
		} else if node != want {
			wasmbin.Fail(ErrSnapshot, "%s closes or replaces descriptor %d", initExport, fd)
		}
	}
}

// saveMemory makes memory the module's initial memory.
func (m module) saveMemory(memory []byte) {
	m.Memory.Min = uint32(len(memory) >> 16)
	var blocks []wasmbin.Segment
	zero := make([]byte, snapshotBlock)
	for at := 0; at < len(memory); at += snapshotBlock {
		if block := memory[at : at+snapshotBlock]; !bytes.Equal(block, zero) {
			blocks = append(blocks, wasmbin.Segment{Address: uint32(at), Bytes: block})
		}
	}
	m.Data = join(blocks, maxSegments-1)
	m.DataCount = false // No instruction refers to a segment.
}

// saveGlobals makes the values in slots the initial values of the mutable globals.
func (m module) saveGlobals(slots []byte) {
	for i, g := range m.Globals {
		if g.Mutable {
			m.Globals[i].Init = asm{}.Constant(g.Type, slots[i*slotBytes:])
		}
	}
}
