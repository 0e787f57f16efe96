package kernel

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
)

// PlanIn returns the JSON [Plan] that is embedded in a module, or nil if the module has none and so
// was not compiled from a kernel.
func PlanIn(module []byte) []byte {
	rest := module[min(8, len(module)):]
	for len(rest) > 1 {
		size, n := binary.Uvarint(rest[1:])
		if n <= 0 || size > uint64(len(rest)-1-n) {
			return nil
		}
		id, body := rest[0], rest[1+n:][:size]
		rest = rest[1+n+int(size):]
		if text, ok := bytes.CutPrefix(body, sized([]byte(Section))); ok && id == 0 {
			return text
		}
	}
	return nil
}

// Of returns the kernel that module was compiled from. It compiles the source in the module's plan
// again, and returns nil unless that reproduces module exactly (see [Kernel.Twin]).
func Of(module []byte) *Kernel {
	var plan Plan
	if json.Unmarshal(PlanIn(module), &plan) != nil {
		return nil
	}
	k, err := Parse([]byte(plan.Source))
	if err != nil {
		return nil
	}
	if _, twin, _ := k.Twin(); !bytes.Equal(twin, module) {
		return nil
	}
	return k
}
