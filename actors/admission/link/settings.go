package link

import (
	"encoding/binary"
	"strings"

	"github.com/shardy-network/orchestrator/actors/admission/wasm"
)

// settingsSection is a custom section with what a program is started with. It is part of the module's bytes, so that
// another argument makes another module, and all workers agree.
const settingsSection = "shardy:program"

// Settings are what a program is started with.
type Settings struct {
	Args   []string // behind the program's name
	Env    []string // NAME=VALUE
	Memory uint64   // bytes, rounded up to 64 KiB: program, chunk and output together; 0: 64 MiB, or what it begins with and 32 MiB
	// Lenient links a program that could use the network or change files: such calls fail when they are made.
	Lenient bool
	// Files are what the program can read in /data, and part of its bytes like everything else here: [Bind] adds them.
	Files []File
}

// File is one file of the folder /data.
type File struct {
	Name string // 1 to 255 bytes, without a slash
	Data []byte
	// Shared, if set, is the size of a file whose content is not part of the program: every job is given it as shared data
	// (JobSpec.shared), which may be cut into several blobs. The order of such files is that of their data.
	Shared uint32
}

// Empty tells whether a program is started without any.
func (s Settings) Empty() bool {
	return len(s.Args) == 0 && len(s.Env) == 0 && s.Memory == 0 && !s.Lenient && len(s.Files) == 0
}

// Bounds of settings.
const (
	MaxArguments     = 1000
	MaxArgumentBytes = 64 << 10 // arguments and variables, each with a byte more
	MaxMemory        = 2 << 30  // orchestrators and workers may allow less
	MaxFiles         = 1000
	MaxProgram       = 32 << 20 // with its files
)

// Bind writes settings into a program. A program without any keeps its bytes.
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
			return nil, &wasm.Error{Kind: wasm.ErrTooLarge, Offset: -1, Detail: "program and files together have more than 32 MiB"}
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
			fail(wasm.ErrTooLarge, "%d arguments or variables, limit %d", n, MaxArguments)
		}
		for range n {
			v := r.text()
			for i := range len(v) {
				if v[i] == 0 {
					fail(wasm.ErrMalformed, "an argument has a zero byte")
				}
			}
			if size += len(v) + 1; size > MaxArgumentBytes {
				fail(wasm.ErrTooLarge, "arguments and variables of more than %d bytes", MaxArgumentBytes)
			}
			*list = append(*list, v)
		}
	}
	if s.Memory = uint64(r.u32()) << 16; s.Memory > MaxMemory {
		fail(wasm.ErrTooLarge, "memory of more than %d MiB", MaxMemory>>20)
	}
	s.Lenient = r.byte() != 0
	s.Files = readFiles(r)
	return s
}

func readFiles(r *reader) (files []File) {
	n := r.u32()
	if n > MaxFiles {
		fail(wasm.ErrTooLarge, "%d files, limit %d", n, MaxFiles)
	}
	names := map[string]bool{}
	for range n {
		f := File{Name: r.text(), Data: r.readBytes(r.u32()), Shared: r.u32()}
		switch {
		case f.Shared > MaxMemory || f.Shared > 0 && len(f.Data) > 0:
			fail(wasm.ErrTooLarge, "file %q has its content twice, or more than %d MiB", f.Name, MaxMemory>>20)
		case f.Name == "" || f.Name == "." || f.Name == ".." || len(f.Name) > 255 || strings.ContainsAny(f.Name, "/\x00"):
			fail(wasm.ErrMalformed, "no name for a file: %.300q", f.Name)
		case names[f.Name]:
			fail(wasm.ErrMalformed, "two files are called %q", f.Name)
		}
		names[f.Name] = true
		files = append(files, f)
	}
	return files
}

// encode lays arguments, variables and files out as the host wants them: number and bytes of either of the first two, then the
// bytes, each ended by a zero; from the next multiple of 16 the files.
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

// encodeFiles writes a table and what it points to. All places are counted from its beginning; that of shared data is 0, until the
// host knows it.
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
