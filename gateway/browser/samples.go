package browser

import (
	"encoding/binary"

	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
)

// packedSamples returns the kernels for the GPU self-test, each followed by its input. Every part
// is prefixed with its length as 4 little-endian bytes.
func packedSamples() (out []byte) {
	for k, input := range wgsl.Samples() {
		_, twin, _ := k.Twin()
		for _, part := range [][]byte{twin, input} {
			out = binary.LittleEndian.AppendUint32(out, uint32(len(part)))
			out = append(out, part...)
		}
	}
	return out
}
