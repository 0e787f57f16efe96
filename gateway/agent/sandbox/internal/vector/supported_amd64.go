package vector

import "golang.org/x/sys/cpu"

// Supported returns new sets for the instruction sets of this CPU, fastest first. GODEBUG=cpu.avx512vnni=off hides one of
// them, GODEBUG=cpu.avx512f=off two, and GODEBUG=cpu.avx2=off all three.
func Supported() []*Set {
	switch {
	case !cpu.X86.HasAVX2:
		return nil
	case !cpu.X86.HasAVX512F || !cpu.X86.HasAVX512DQ || !cpu.X86.HasAVX512BW || !cpu.X86.HasAVX512VL:
		return []*Set{newAVX2()}
	case !cpu.X86.HasAVX512VNNI:
		return []*Set{newAVX512(), newAVX2()}
	}
	return []*Set{newVNNI(), newAVX512(), newAVX2()}
}
