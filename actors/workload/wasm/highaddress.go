package wasm

import (
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// MaxSignedPages is the size of the largest memory in which no address is negative as a signed number.
const MaxSignedPages = 1 << 15

// HideHighAddresses returns a module with the same results, traps and fuel, in which no constant is an address from
// 2 GiB up to limit.
//
// On x86, wazero 1.12.0 extends the sign of a constant address whose bounds it has checked in an earlier block. The
// access then goes to the process's own memory below that of the module. wazero does not fold constants, so each is
// computed from an i64 instead. That costs time, and only a memory above [MaxSignedPages] needs it.
func HideHighAddresses(b []byte, limit uint32) ([]byte, error) {
	return wasmbin.Catch(func() []byte {
		m := wasmbin.Decode(b, dialect)
		m.Edit(len(m.Functions), func(_ int, e *wasmbin.Editor) {
			for !e.Done() {
				if i := e.Next(); i.Op == op.I32Const && i.Value < 0 && uint32(i.Value) < limit {
					e.Replace(i, e.Asm().I64(int64(uint32(i.Value))).Op(op.I32Wrap))
				}
			}
		})
		return m.Encode()
	})
}

// MemoryPages returns the size to which a module's memory can grow. It reads only the memory section, and reports false
// if that does not state a maximum.
func MemoryPages(b []byte) (pages uint32, ok bool) {
	const oneMemory, hasMaximum = 1, 1
	err := wasmbin.Try(func() {
		for s := range wasmbin.Sections(b) {
			if s.ID == wasmbin.MemorySection && s.U32() == oneMemory && s.Byte() == hasMaximum {
				s.U32() // the initial size
				pages = s.U32()
				ok = true
				return
			}
		}
	})
	return pages, ok && err == nil
}
