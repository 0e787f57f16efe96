package link

import (
	"encoding/binary"
	"strings"

	"github.com/shardy-network/orchestrator/actors/admission/wasm"
)

// settingsSection is the name of the custom section that holds a program's Settings. They are part
// of the module's bytes, so different arguments give a different module and all workers use the
// same ones.
const settingsSection = "shardy:program"

// Settings holds the arguments, environment, memory size and files that a program starts with.
type Settings struct {
	Args []string // arguments after the program's name
	Env  []string // NAME=VALUE
	// Memory is the total size in bytes for the program, its input and its output. It is rounded up
	// to 64 KiB. Zero selects 64 MiB, or the program's initial memory and files plus 32 MiB if that
	// is more.
	Memory uint64
	// Lenient accepts a program that imports functions for networking or for modifying files. Calls
	// to them fail at run time.
	Lenient bool
	// Files are the files that the program can read in /data. Like the other settings, [Bind] makes
	// them part of the program's bytes.
	Files []File
}

// File is a file in the directory /data.
type File struct {
	Name string // 1 to 255 bytes, without a slash
	Data []byte
	// Shared, if not zero, is the size of a file whose content is not embedded in the program.
	// Every job receives the content as shared data (JobSpec.shared), possibly split over several
	// blobs. The contents of shared files follow each other in the order of Settings.Files.
	Shared uint32
}

// Empty reports whether s has no settings.
func (s Settings) Empty() bool {
	return len(s.Args) == 0 && len(s.Env) == 0 && s.Memory == 0 && !s.Lenient && len(s.Files) == 0
}

// Limits on settings.
const (
	MaxArguments     = 1000
	MaxArgumentBytes = 64 << 10 // arguments and environment variables together, each with a terminating zero byte
	MaxMemory        = 2 << 30  // orchestrators and workers may allow less
	MaxFiles         = 1000
	MaxProgram       = 32 << 20 // including its files
)

// Bind returns the program with the settings appended as a custom section. If s is empty, it
// returns the program unchanged.
func Bind(program []byte, s Settings) ([]byte, error) {
	if s.Empty() {
		return program, nil
	}
	data := text(nil, settingsSection)
	for _, list := range [][]string{s.Args, s.Env} {
		data = u32(data, uint32(len(list)))
		for _, v := range list {
			data = text(data, v)
		}
	}
	data = u32(data, uint32((min(s.Memory, MaxMemory+1)+65535)>>16))
	if s.Lenient {
		data = append(data, 1)
	} else {
		data = append(data, 0)
	}
	data = u32(data, uint32(len(s.Files)))
	size := len(program)
	for _, f := range s.Files {
		if size += len(f.Name) + len(f.Data); size > MaxProgram {
			return nil, &wasm.Error{Kind: wasm.ErrTooLarge, Offset: -1, Detail: "the program and its files together exceed 32 MiB"}
		}
		data = u32(text(text(data, f.Name), string(f.Data)), f.Shared)
	}
	if _, err := catchRefusal(func() Settings { return readSettings(data[len(settingsSection)+1:]) }); err != nil {
		return nil, err
	}
	out := append(make([]byte, 0, len(program)+len(data)+8), program...)
	return append(u32(append(out, 0), uint32(len(data))), data...), nil
}

func readSettings(data []byte) (s Settings) {
	if data == nil {
		return s
	}
	r := &reader{b: data}
	size := 0
	for _, list := range []*[]string{&s.Args, &s.Env} {
		n := r.u32()
		if n > MaxArguments {
			fail(wasm.ErrTooLarge, "%d arguments or environment variables exceed the limit of %d", n, MaxArguments)
		}
		for range n {
			v := r.text()
			for i := range len(v) {
				if v[i] == 0 {
					fail(wasm.ErrMalformed, "an argument or environment variable contains a zero byte")
				}
			}
			if size += len(v) + 1; size > MaxArgumentBytes {
				fail(wasm.ErrTooLarge, "arguments and environment variables together exceed %d bytes", MaxArgumentBytes)
			}
			*list = append(*list, v)
		}
	}
	if s.Memory = uint64(r.u32()) << 16; s.Memory > MaxMemory {
		fail(wasm.ErrTooLarge, "the requested memory exceeds the limit of %d MiB", MaxMemory>>20)
	}
	s.Lenient = r.byte() != 0
	s.Files = readFiles(r)
	return s
}

func readFiles(r *reader) (files []File) {
	n := r.u32()
	if n > MaxFiles {
		fail(wasm.ErrTooLarge, "%d files exceed the limit of %d", n, MaxFiles)
	}
	names := map[string]bool{}
	for range n {
		f := File{Name: r.text(), Data: r.readBytes(r.u32()), Shared: r.u32()}
		switch {
		case f.Shared > MaxMemory || f.Shared > 0 && len(f.Data) > 0:
			fail(wasm.ErrTooLarge, "file %q is both embedded and shared, or is larger than %d MiB", f.Name, MaxMemory>>20)
		case f.Name == "" || f.Name == "." || f.Name == ".." || len(f.Name) > 255 || strings.ContainsAny(f.Name, "/\x00"):
			fail(wasm.ErrMalformed, "invalid file name %.300q", f.Name)
		case names[f.Name]:
			fail(wasm.ErrMalformed, "duplicate file name %q", f.Name)
		}
		names[f.Name] = true
		files = append(files, f)
	}
	return files
}

// encode returns the settings in the layout that host/host.c reads. It starts with the count and
// total size of the arguments and of the environment variables. The zero-terminated strings follow.
// The files start at the next multiple of 16 bytes.
func (s Settings) encode() []byte {
	counts, all := []byte(nil), []byte(nil)
	for _, list := range [][]string{append([]string{"program"}, s.Args...), s.Env} {
		size := len(all)
		for _, v := range list {
			all = append(append(all, v...), 0)
		}
		for _, n := range []int{len(list), len(all) - size} {
			counts = append(counts, byte(n), byte(n>>8), byte(n>>16), 0)
		}
	}
	out := append(counts, all...)
	return append(append(out, make([]byte, -len(out)&15)...), encodeFiles(s.Files)...)
}

// encodeFiles returns a table of the files followed by their names and contents. Offsets are
// relative to the start of the table. The content offset of a shared file is 0 until the host fills
// it in.
func encodeFiles(files []File) []byte {
	size := 16 * (len(files) + 1)
	for _, f := range files {
		size += len(f.Name) + len(f.Data)
	}
	out := make([]byte, 16*(len(files)+1), size)
	binary.LittleEndian.PutUint32(out, uint32(len(files)))
	for i, f := range files {
		entry := out[16*(i+1):]
		offset, length := len(out)+len(f.Name), len(f.Data)
		if f.Shared > 0 {
			offset, length = 0, int(f.Shared)
		}
		for j, v := range []int{len(out), len(f.Name), offset, length} {
			binary.LittleEndian.PutUint32(entry[4*j:], uint32(v))
		}
		out = append(append(out, f.Name...), f.Data...)
	}
	return out
}
