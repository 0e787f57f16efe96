package link

import (
	"bytes"
	"encoding/binary"

	"github.com/shardy-network/orchestrator/actors/admission/wasm"
)

// snapshotBlock is the size in bytes of the blocks that a snapshot omits if they are zero. Smaller blocks give
// more data segments, which engines are slow to instantiate.
const snapshotBlock = 1024

// Snapshot returns an ordinary program that begins with the memory and the globals that the initialiser of
// program has left. The argument output is that of the job of [Initialiser]. The result has the settings of
// program, which may differ from those of that job.
//
// The state of the WASI host is not saved, so Snapshot refuses an initialiser that has changed it in a way
// that a task could notice, except for the clock. An initialiser may draw random numbers only if the program
// exports shardy_reseed, which the result calls before _start. Errors are of type *wasm.Error.
func Snapshot(program, output []byte) ([]byte, error) {
	return catchRefusal(func() []byte {
		m := parse(program)
		m.checkSnapshotSupport()
		globals := m.readGlobals()
		size := len(output) - StateBytes - (firstGlobalSlot+len(globals))*slotBytes
		if size <= 0 || size&0xffff != 0 {
			fail(wasm.ErrMalformed, "%d bytes are not the output of the program's initialiser", len(output))
		}
		memory, state, slots := output[:size], output[size:][:StateBytes], output[size+StateBytes:]
		checkHostState(state, slots, m.procedure(reseedExport) != nil)

		m.saveMemory(memory)
		m.saveGlobals(globals, slots[firstGlobalSlot*slotBytes:])
		delete(m.raw, 8) // the start function has run
		m.startWith(reseedExport, "_start")
		for _, name := range []string{reactorExport, initExport, reseedExport} {
			delete(m.exports, name)
		}
		snapshot := m.encode()
		if len(snapshot) > MaxRuntime {
			fail(wasm.ErrTooLarge, "the snapshot has %d bytes, but a program may have %d: do less in %s", len(snapshot), MaxRuntime, initExport)
		}
		return snapshot
	})
}

// checkHostState refuses an initialiser whose effects on the WASI host a snapshot would lose or repeat.
func checkHostState(state, slots []byte, reseeds bool) {
	word := func(b []byte, at int) uint32 { return binary.LittleEndian.Uint32(b[at:]) }
	switch {
	case word(slots, exitedSlot*slotBytes) != 0:
		fail(ErrSnapshot, "%s exits instead of returning", initExport)
	case word(slots, resultSlot*slotBytes) != 0:
		fail(ErrSnapshot, "%s writes to standard output", initExport)
	case word(state, stateDescriptors) != 0:
		fail(ErrSnapshot, "%s reads standard input, which differs for each chunk", initExport)
	case word(state, stateCreated) != 0:
		fail(ErrSnapshot, "%s creates a file or a directory", initExport)
	case word(state, stateSeeded) != 0 && !reseeds:
		fail(ErrSnapshot, "%s draws random numbers, so that all chunks would get the same ones: export a function %s that seeds its generators again",
			initExport, reseedExport)
	}
	initial := [maxDescriptors]uint32{stdinNode, stdoutNode, stderrNode, rootNode}
	for fd, want := range initial {
		if node := word(state, stateDescriptors+fd*descriptorBytes+8) & (1<<26 - 1); node != want && want == 0 {
			fail(ErrSnapshot, "%s leaves descriptor %d open", initExport, fd)
		} else if node != want {
			fail(ErrSnapshot, "%s closes or replaces descriptor %d", initExport, fd)
		}
	}
}

// saveMemory makes memory the module's initial memory.
func (m *module) saveMemory(memory []byte) {
	m.raw[5] = u32([]byte{1, 0}, uint32(len(memory)>>16))
	if m.maxPages > 0 {
		m.raw[5][1] = 1
		m.raw[5] = u32(m.raw[5], m.maxPages)
	}
	var blocks []segment
	zero := make([]byte, snapshotBlock)
	for at := 0; at < len(memory); at += snapshotBlock {
		if block := memory[at : at+snapshotBlock]; !bytes.Equal(block, zero) {
			blocks = append(blocks, segment{int64(at), block})
		}
	}
	data, count := join(blocks, maxSegments-1)
	m.raw[11] = append(u32(nil, count), data...)
	delete(m.raw, 12) // no instruction refers to a segment
}

// saveGlobals makes the values in slots the initial values of the mutable globals.
func (m *module) saveGlobals(globals []global, slots []byte) {
	section := u32(nil, uint32(len(globals)))
	for i, g := range globals {
		if g.mutable {
			section = append(appendConstant(append(section, g.kind, 1), g.kind, slots[i*slotBytes:]), end)
		} else {
			section = append(section, g.entry...)
		}
	}
	m.raw[6] = section
}

// appendConstant appends an instruction that pushes the number with which value begins.
func appendConstant(b []byte, kind byte, value []byte) []byte {
	switch kind {
	case 0x7f:
		return signed(append(b, i32Const), int64(int32(binary.LittleEndian.Uint32(value))))
	case 0x7e:
		return signed(append(b, i64Const), int64(binary.LittleEndian.Uint64(value)))
	case 0x7d:
		return append(append(b, f32Const), value[:4]...)
	case 0x7c:
		return append(append(b, f64Const), value[:8]...)
	}
	return append(append(b, vector, v128Const), value[:16]...)
}
