package toolchain

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
)

// These constants describe the table in locals.c of the sysroot. An entry is a variable in little-endian order.
const (
	localsMarker = "shardy.thread_locals.v1\x00"
	maxLocals    = 512
	entryBytes   = 8
)

// A variable is a range of a program's memory.
type variable struct{ Address, Size uint32 }

// threadLocals finds the thread-local variables in the linker's list of removed sections and in its map.
//
// Without shared memory, clang compiles them as ordinary variables. With -femulated-tls, it also emits an unused
// descriptor __emutls_v.NAME for each, and the removal of that descriptor is the only trace of what they were.
func threadLocals(removed, layout string) (variables []variable) {
	sections := map[string]bool{}
	for line := range strings.Lines(removed) {
		section := strings.TrimPrefix(strings.TrimSpace(line), "removing unused section ")
		if file, name, ok := strings.Cut(section, ":(.data.__emutls_v."); ok {
			sections[file+":(.data."+name] = true
			sections[file+":(.bss."+name] = true
		}
	}
	for line := range strings.Lines(layout) {
		const indent = "         " // It separates the numbers from the name of an input section.
		numbers, section, _ := strings.Cut(strings.TrimSpace(line), indent)
		// The C++ library's record of the current exceptions is thread-local too, but has no descriptor.
		if !sections[section] && !strings.Contains(section, "(cxa_exception_storage.cpp.o):(.bss.") {
			continue
		}
		var v variable
		var offset uint32
		if _, err := fmt.Sscanf(numbers, "%x %x %x", &v.Address, &offset, &v.Size); err == nil && v.Size > 0 {
			variables = append(variables, v)
		}
	}
	return variables
}

// listThreadLocals writes the variables to the module's table. A program without threads has none.
func listThreadLocals(module []byte, variables []variable) error {
	at := bytes.Index(module, append([]byte(localsMarker), make([]byte, maxLocals*entryBytes)...))
	if at < 0 {
		return nil
	}
	if len(variables) > maxLocals {
		return fmt.Errorf("the program has %d thread-local variables, but the limit is %d", len(variables), maxLocals)
	}
	_, err := binary.Encode(module[at+len(localsMarker):], binary.LittleEndian, variables)
	return err
}
