package wasmbin

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// The sandbox's tests compare this package's verdicts with the specification and with an engine.

// FuzzDecode checks that any input is refused with an *Error, or is encoded as a valid module that is a fixed point.
func FuzzDecode(f *testing.F) {
	m := &Module{Memory: FixedSize(1), Tables: []Table{{Type: FuncRef}}, DataCount: true}
	m.Tags = []uint32{m.TypeIndex(Signature{Params: i32})}
	m.Imports = []Import{{Module: "a", Name: "b"}}
	code := Asm{op.Try, op.Void}.GetGlobal(m.AddVariable(I32)).Op(op.Throw, 0, op.Catch, 0).Call(0).Op(op.End)
	m.Start = new(m.AddFunction(Signature{}, code.Body(Locals{Count: 2, Type: ExnRef})))
	m.SetExport("f", FunctionKind, 1)
	m.Elements = []Element{{Type: FuncRef, Functions: []uint32{1, Null}, flags: segmentExpressions}}
	m.Data = []Segment{{Address: 8, Bytes: []byte("x")}, {Passive: true}}
	m.Custom = []Custom{{Name: NameSection, Data: Asm{}.Section(1, Asm{1, 1}.Text("f"))}}
	normalise := func(b []byte) []byte {
		m := Decode(b, Dialect{Exceptions: true})
		m.Check()
		m.CallGraph()
		m.FunctionNames()
		return m.Encode()
	}
	f.Add(normalise(m.Encode()))
	f.Fuzz(func(t *testing.T, b []byte) {
		once, err := Catch(func() []byte { return normalise(b) })
		if err == nil && !bytes.Equal(normalise(once), once) {
			t.Errorf("encoding %x again changes it", once)
		}
	})
}

func TestComponentsHoldTheNodesThatReachEachOther(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const nodes = 8
		edges := rapid.SliceOfN(rapid.Uint32Range(0, nodes-1), 0, 3)
		g := Graph(rapid.SliceOfN(edges, nodes, nodes).Draw(t, "graph"))
		var position [nodes]int
		for n, component := range g.Components() {
			for _, node := range component {
				position[node] = n
			}
		}
		for a := range uint32(nodes) {
			for b, forth := range g.Reachable([]uint32{a}) {
				back := g.Reachable([]uint32{uint32(b)})[a]
				if (position[a] == position[b]) != (forth && back) || forth && position[b] > position[a] {
					t.Fatalf("nodes %d and %d are misplaced in %v", a, b, g.Components())
				}
			}
		}
	})
}
