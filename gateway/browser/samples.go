package browser

import (
	"encoding/binary"

	"github.com/shardy-network/orchestrator/actors/admission/kernel"
)

// samples are kernels with an input for each, all with their lengths before them.
func packedSamples() (out []byte) {
	for k, input := range kernel.Samples() {
		_, twin, _ := k.Twin()
		for _, part := range [][]byte{twin, input} {
			out = binary.LittleEndian.AppendUint32(out, uint32(len(part)))
			out = append(out, part...)
		}
	}
	return out
}
