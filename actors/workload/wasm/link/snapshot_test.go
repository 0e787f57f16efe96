package link

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// withInitialiser returns the program "echo" with an initialiser that has the given instructions, after edit has changed it.
func withInitialiser(t testing.TB, code []byte, edit func(module)) []byte {
	m := parse(program(t, "echo"))
	m.SetExport(initExport, wasmbin.FunctionKind, m.AddFunction(wasmbin.Signature{}, asm(code).Body()))
	edit(m)
	return m.Encode()
}

// cleanOutput returns the output of an initialiser that has changed nothing in the host.
func cleanOutput(program []byte) []byte {
	m := parse(program)
	output := make([]byte, int(m.Memory.Min)<<16+StateBytes+(firstGlobalSlot+len(m.Globals))*slotBytes)
	for fd, node := range []uint32{stdinNode, stdoutNode, stderrNode, rootNode} {
		binary.LittleEndian.PutUint32(output[int(m.Memory.Min)<<16+stateDescriptors+fd*descriptorBytes+8:], node)
	}
	return output
}

func TestProgramsWithoutASnapshotAreRefusedBeforeTheyRun(t *testing.T) {
	unchanged := func(module) {}
	for want, program := range map[string][]byte{
		"does not export the function shardy_init": program(t, "echo"),
		"does not export the function _start":      withInitialiser(t, nil, func(m module) { m.DeleteExports("_start") }),
		"without parameters and results":           withInitialiser(t, nil, func(m module) { m.SetExport(initExport, wasmbin.MemoryKind, 0) }),
		"can change a table":                       withInitialiser(t, asm{}.I32(0).Zero(wasmbin.FuncRef).Op(op.TableSet, 0), unchanged),
		"passive data segments":                    withInitialiser(t, []byte{op.Misc, op.DataDrop, 0}, func(m module) { m.DataCount = true }),
		"holds a reference":                        withInitialiser(t, nil, func(m module) { m.AddVariable(wasmbin.FuncRef) }),
		"Go program":                               asm(withInitialiser(t, nil, unchanged)).Custom("go:buildid", nil),
	} {
		if _, err := Initialiser(program); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestSnapshotKeepsTheBitsOfEveryNumericType(t *testing.T) {
	kinds := []byte{0x7f, 0x7e, 0x7d, 0x7c, 0x7b}
	program := withInitialiser(t, nil, func(m module) {
		for _, kind := range kinds {
			m.AddVariable(kind)
		}
	})
	if _, err := Initialiser(program); err != nil {
		t.Fatal(err)
	}
	output := cleanOutput(program)
	copy(output[len(output)-len(kinds)*slotBytes:], bytes.Repeat([]byte{0xff}, len(kinds)*slotBytes))
	snapshot, err := Snapshot(program, output)
	if err != nil {
		t.Fatal(err)
	}
	ones := strings.Repeat("\xff", 16)
	want := "\x7f\x01\x41\x7f\x0b" + "\x7e\x01\x42\x7f\x0b" + "\x7d\x01\x43" + ones[:4] + "\x0b" + "\x7c\x01\x44" + ones[:8] + "\x0b" + "\x7b\x01\xfd\x0c" + ones + "\x0b"
	if !bytes.Contains(snapshot, []byte(want)) {
		t.Errorf("got the globals %v, want them to end with %x", parse(snapshot).Globals, want)
	}
}

// FuzzSnapshot checks that Initialiser and Snapshot return only typed errors, for any program and any change to its output.
func FuzzSnapshot(f *testing.F) {
	seed := withInitialiser(f, nil, func(module) {})
	clean := cleanOutput(seed)
	f.Add(seed, uint32(0), []byte{})
	f.Add(seed, uint32(len(clean)-1), []byte{1, 2})
	f.Add(program(f, "listen"), uint32(70_000), []byte{1})
	f.Fuzz(func(t *testing.T, program []byte, at uint32, change []byte) {
		output := bytes.Clone(clean)
		at %= uint32(len(output))
		output = append(output, change[copy(output[at:], change):]...)
		_, first := Initialiser(program)
		snapshot, second := Snapshot(program, output)
		for _, err := range []error{first, second} {
			if _, typed := errors.AsType[*wasm.Error](err); err != nil && !typed {
				t.Fatalf("untyped error: %v", err)
			}
		}
		if second == nil && HasInitialiser(snapshot) {
			t.Fatal("the snapshot still has an initialiser")
		}
	})
}
