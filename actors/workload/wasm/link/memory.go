package link

import (
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/internal/resume"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

const (
	defaultPages  = 1024 // default memory size, in 64 KiB pages
	usualMaxPages = 8192 // what orchestrators and workers allow by default
	headroomPages = 512  // the default is raised to leave this many pages beyond the program's initial memory and files
)

// sharedExport is the name of an optional function of a program, which returns a constant address in its initial
// memory. The contents of the shared files are then at that address when the program starts, and take no other memory.
// The program must have no data segment above it.
const sharedExport = "shardy_shared_address"

// The last words of the image, by their distance in bytes from its end.
const (
	topWord        = 16 // the end of the input
	firstPagesWord = 12
	maxPagesWord   = 8
	addressWord    = 4 // the image's own address
)

// Memory returns the size in bytes of the memory that a program has after linking. Its errors are
// like those of Link.
func Memory(program []byte) (uint64, error) {
	return wasmbin.CatchAs[wasm.Error](func() uint64 {
		l := newLinker(program)
		l.findStack()
		l.buildImage()
		l.sizeMemory()
		return uint64(l.size) << 16
	})
}

// buildImage sets l.image, l.texts and l.notes. The parts that the code refers to follow the settings, so that their
// distance from the host's state is the same for all settings.
func (l *linker) buildImage() {
	l.image = newImage(l.settings, l.environment())
	l.image.align()
	texts := l.host.Data[0] // A test checks that there is exactly one.
	l.texts = l.image.add(texts.Bytes) - texts.Address
	l.notes = map[string]uint32{}
	for _, i := range l.Imports {
		if _, implemented := l.host.Export(i.Name); implemented || isOwnImport(i) || l.notes[i.Name] != 0 {
			continue
		}
		if len(l.notes) == maxUnsupported {
			wasmbin.Fail(ErrImport, "the program imports more than %d functions that WASI preview 1 does not define", maxUnsupported)
		}
		l.notes[i.Name] = l.image.add([]byte(explainUnsupported(i.Name) + "\x00"))
	}
	if !l.frozen {
		notes := []string{l.stackNote(), uncaughtNote}
		if l.hasThreads {
			notes = append(notes, unsavedNote)
		}
		for _, note := range notes {
			l.notes[note] = l.image.add([]byte(note + "\x00"))
		}
		l.image.add(make([]byte, topWord-firstPagesWord))
	}
	l.image.add(make([]byte, firstPagesWord))
	l.image.align()
	l.image.put(len(l.image.bytes)-firstPagesWord, l.Memory.Min, l.Memory.Max)
	l.image.pointers = append(l.image.pointers, len(l.image.bytes)-addressWord)
}

// sizeMemory sets l.size, the size of the linked module's memory.
func (l *linker) sizeMemory() {
	size := uint64(len(l.image.bytes))
	if _, inPlace := l.Export(sharedExport); !inPlace {
		size += l.image.shared
	}
	given := uint32(min(size, 2*MaxMemory) >> 16)
	begin := l.Memory.Min + given
	l.size = max(defaultPages, begin+headroomPages)
	if with := begin + headroomPages + l.stack.ownBytes>>16; l.stack.ownBytes > movedStackBytes && with <= usualMaxPages {
		l.size = max(l.size, with)
	}
	if l.hasThreads {
		l.size = max(l.size, min(l.size+threadPages, usualMaxPages))
	}
	if l.settings.Memory > 0 {
		l.size = uint32(l.settings.Memory >> 16)
	}
	if l.Memory.Min > MaxMemory>>16 || l.size > MaxMemory>>16 {
		wasmbin.Fail(wasm.ErrTooLarge, "the program and its files need %d MiB of memory at start, but a job can have at most %d MiB", begin>>4, MaxMemory>>20)
	}
	if l.stack.kind == movedStack {
		l.stack.bytes = min(movedStackBytes, l.size<<16/movedStackShare)
		// The bound on the program's own stack may include its global arrays, so it must not take the last memory.
		if own := l.stack.ownBytes; begin+own>>16+headroomPages/2 <= l.size {
			l.stack.bytes = max(l.stack.bytes, (own+redZoneBytes)&^(stackAlign-1))
		}
		l.stack.bytes = min(l.stack.bytes, (l.stack.needBytes+redZoneBytes)&^(stackAlign-1))
		begin += l.stack.bytes >> 16
	}
	if l.hasWorkspace() {
		begin += resume.WorkspacePages(l.size)
	}
	if begin+1 >= l.size {
		wasmbin.Fail(wasm.ErrTooLarge, "the program needs %d KiB of memory at start, which leaves too little of the job's %d KiB: raise --memory", begin<<6, l.size<<6)
	}
}

// stateAddress returns the address of the WASI host's state, which is at the end of the memory.
func (l *linker) stateAddress() uint32 { return l.size<<16 - StateBytes }

// imageAddress returns the address of the image. A moved stack and the input are placed below it.
func (l *linker) imageAddress() uint32 { return l.stateAddress() - uint32(len(l.image.bytes)) }

// appendAddress appends code that pushes the address of an offset in the image. It derives the address from
// StateGlobal, because a constant would make engines compile the program again for every size of memory.
func (l *linker) appendAddress(b asm, offset uint32) asm {
	return b.GetGlobal(l.state).I32(uint32(len(l.image.bytes)) - offset).Op(op.I32Sub)
}

// appendLoad appends code that pushes one of the last words of the image.
func (l *linker) appendLoad(b asm, word uint32) asm {
	return l.appendAddress(b, uint32(len(l.image.bytes))-word).Op(op.I32Load, 2, 0)
}

// appendSharedAddress appends code that pushes the result of sharedExport, or 0.
func (l *linker) appendSharedAddress(b asm) asm {
	if _, ok := l.Export(sharedExport); !ok {
		return b.I32(0)
	}
	f, ok := l.ExportedFunction(sharedExport, wasmbin.Signature{Results: i32})
	if !ok {
		wasmbin.Fail(wasm.ErrExports, "%s must be a function that has no parameters and returns an i32", sharedExport)
	}
	return b.Call(f)
}

// layOutMemory gives the module a memory of fixed size, with the image and the host's state at its end.
func (l *linker) layOutMemory() {
	l.buildImage()
	l.sizeMemory()
	l.image.relocate(l.imageAddress())
	if !l.frozen {
		l.image.put(len(l.image.bytes)-topWord, l.imageAddress()-l.stack.bytes)
	}
	l.Memory = wasmbin.FixedSize(l.size)
	l.Data = append(l.joinedData(), wasmbin.Segment{Address: l.imageAddress(), Bytes: l.image.bytes})
}
