package link

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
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
	// Lenient has no effect since wasm.RewriterVersion 6. Earlier versions refuse a program that
	// imports functions for networking or for modifying files unless it is set.
	Lenient bool
	// Files are the files that the program can read in /data, and of which its working directory has
	// copies. Like the other settings, [Bind] makes them part of the program's bytes.
	Files []File
	// OKStatuses are the exit statuses that count as success in addition to 0.
	OKStatuses []uint8
	// ChunkEnv states that every chunk begins with environment variables, as [ChunkEnv] encodes them.
	// Since wasm.RewriterVersion 10, arguments and files may be among them; see docs/reference/modules.md.
	ChunkEnv bool
	// OutputFiles gives the program the writable directory /out. The job's result is then a tar
	// archive of the files that the program has written there or in its working directory,
	// with standard output as the member "stdout" unless it is empty.
	OutputFiles bool
	// KeepStderr makes the result such an archive too, and adds standard error as the member "stderr" unless it is
	// empty. Without OutputFiles, the archive has only the two streams.
	KeepStderr bool
	// Resumable gives the module the interface of package framing, so that a chunk can run in segments.
	Resumable bool
}

// File is a file below the directory /data.
type File struct {
	Name string // a relative path of at most 1,024 bytes, whose elements have 1 to 255 bytes
	Data []byte
	// Shared, if not zero, is the size of a file whose content is not embedded in the program.
	// Every job receives the content as shared data (JobSpec.shared), possibly split over several
	// blobs. The contents of shared files follow each other in the order of Settings.Files.
	Shared uint32
}

// Empty reports whether s has no settings.
func (s Settings) Empty() bool {
	return len(s.Args) == 0 && len(s.Env) == 0 && s.Memory == 0 && !s.Lenient && len(s.Files) == 0 && !s.extended()
}

// extended reports whether s has a setting that the linker ignored before wasm.RewriterVersion 6.
func (s Settings) extended() bool { return len(s.OKStatuses) > 0 || s.flags() != 0 }

// ChunkEnv returns the bytes with which a chunk must begin if Settings.ChunkEnv is set: each
// variable followed by a zero byte, and then one more zero byte. A variable must have the form
// NAME=VALUE and contain no zero byte.
func ChunkEnv(vars []string) []byte { return framing.Header{Env: vars}.Append(nil) }

// Limits on settings.
const (
	MaxArguments     = 1000
	MaxArgumentBytes = 64 << 10 // arguments and environment variables together, each with a terminating zero byte
	MaxMemory        = 7 << 29  // 3.5 GiB; orchestrators and workers may allow less
	MaxFiles         = 1000     // the limit before wasm.RewriterVersion 6; see MaxDataEntries
	MaxDataEntries   = 50_000   // files and directories below /data
	MaxProgram       = 32 << 20 // a client's program, including its files
	MaxRuntime       = 60 << 20 // a program that an operator adds; metering must leave it within 64 MiB
)

const (
	maxName = 255  // bytes in one element of a path
	maxPath = 1024 // bytes in File.Name
)

// Bits of the byte that follows the files in the encoding of extended settings. The WASI host
// receives the same bits.
const (
	flagChunkEnv    = 1
	flagOutputFiles = 2
	flagKeepStderr  = 16 // The bits between belong to the environment.
	flagResumable   = 32 // The host does not receive this one.
)

func (s Settings) flags() (flags byte) {
	if s.ChunkEnv {
		flags |= flagChunkEnv
	}
	if s.OutputFiles {
		flags |= flagOutputFiles
	}
	if s.KeepStderr {
		flags |= flagKeepStderr
	}
	if s.Resumable {
		flags |= flagResumable
	}
	return flags
}

// Bind returns the program with the settings appended as a custom section. If s is empty, it
// returns the program unchanged.
func Bind(program []byte, s Settings) ([]byte, error) {
	if s.Empty() {
		return program, nil
	}
	var data asm
	for _, list := range [][]string{s.Args, s.Env} {
		data = data.U32(uint32(len(list)))
		for _, v := range list {
			data = data.Text(v)
		}
	}
	data = data.U32(uint32((min(s.Memory, MaxMemory+1) + 65535) >> 16))
	if s.Lenient {
		data = append(data, 1)
	} else {
		data = append(data, 0)
	}
	data = data.U32(uint32(len(s.Files)))
	size := len(program)
	limit := MaxProgram
	if size > MaxProgram {
		limit = MaxRuntime
	}
	for _, f := range s.Files {
		size += len(f.Name) + len(f.Data)
		if size > limit {
			detail := fmt.Sprintf("the program and its files together exceed %d MiB", limit>>20)
			return nil, &wasm.Error{Kind: wasm.ErrTooLarge, Offset: -1, Detail: detail}
		}
		data = data.Text(f.Name).Sized(f.Data).U32(f.Shared)
	}
	if s.extended() { // other settings keep the encoding, and so the hash, that they have always had
		data = data.Op(s.flags()).Sized(s.OKStatuses)
	}
	if _, err := wasmbin.CatchAs[wasm.Error](func() *fileTree { return newFileTree(readSettings(data)) }); err != nil {
		return nil, err
	}
	return slices.Concat(program, []byte(asm{}.Custom(settingsSection, data))), nil
}

// Unbind is the inverse of [Bind]. A program without settings is returned unchanged, with empty
// settings. The results may share memory with bound. Errors are of type *wasm.Error.
func Unbind(bound []byte) (program []byte, s Settings, err error) {
	program, err = wasmbin.CatchAs[wasm.Error](func() []byte {
		var from, to int // the last settings section, which is the one that the linker uses
		var settings []byte
		for section := range wasmbin.Sections(bound) {
			if section.Name == settingsSection {
				from = section.Start
				to = section.Base + len(section.Data)
				settings = section.Rest()
			}
		}
		s = readSettings(settings)
		switch to {
		case 0:
			return bound
		case len(bound):
			return bound[:from:from]
		}
		return slices.Concat(bound[:from], bound[to:])
	})
	return program, s, err
}

func readSettings(data []byte) (s Settings) {
	if data == nil {
		return s
	}
	r := &wasmbin.Reader{Data: data}
	size := 0
	for _, list := range []*[]string{&s.Args, &s.Env} {
		n := r.U32()
		if n > MaxArguments {
			wasmbin.Fail(wasm.ErrTooLarge, "%d arguments or environment variables exceed the limit of %d", n, MaxArguments)
		}
		for range n {
			v := r.Text()
			for i := range len(v) {
				if v[i] == 0 {
					wasmbin.Fail(wasm.ErrMalformed, "an argument or environment variable contains a zero byte")
				}
			}
			if size += len(v) + 1; size > MaxArgumentBytes {
				wasmbin.Fail(wasm.ErrTooLarge, "arguments and environment variables together exceed %d bytes", MaxArgumentBytes)
			}
			*list = append(*list, v)
		}
	}
	if s.Memory = uint64(r.U32()) << 16; s.Memory > MaxMemory {
		wasmbin.Fail(wasm.ErrTooLarge, "the requested memory exceeds the limit of %d MiB", MaxMemory>>20)
	}
	s.Lenient = r.Byte() != 0
	s.Files = readFiles(r)
	if r.Done() {
		return s
	}
	flags := r.Byte()
	s.ChunkEnv = flags&flagChunkEnv != 0
	s.OutputFiles = flags&flagOutputFiles != 0
	s.KeepStderr = flags&flagKeepStderr != 0
	s.Resumable = flags&flagResumable != 0
	if n := r.U32(); n > 256 {
		wasmbin.Fail(wasm.ErrTooLarge, "%d accepted exit statuses exceed the limit of 256", n)
	} else if n > 0 {
		s.OKStatuses = r.Bytes(n)
	}
	if flags != s.flags() || !r.Done() {
		wasmbin.Fail(wasm.ErrUnsupported, "the program has settings from a later release")
	}
	return s
}

func readFiles(r *wasmbin.Reader) (files []File) {
	n := r.U32()
	if n > MaxDataEntries {
		wasmbin.Fail(wasm.ErrTooLarge, "%d files exceed the limit of %d", n, MaxDataEntries)
	}
	for range n {
		f := File{Name: r.Text(), Data: r.Bytes(r.U32()), Shared: r.U32()}
		switch {
		case f.Shared > MaxMemory || f.Shared > 0 && len(f.Data) > 0:
			wasmbin.Fail(wasm.ErrTooLarge, "file %q is both embedded and shared, or is larger than %d MiB", f.Name, MaxMemory>>20)
		case !validPath(f.Name):
			wasmbin.Fail(wasm.ErrMalformed, "invalid file name %.300q: want a relative path such as a/b, of at most %d bytes and without . or ..", f.Name, maxPath)
		}
		files = append(files, f)
	}
	return files
}

// validPath differs from fs.ValidPath in that it accepts names that are not UTF-8.
func validPath(path string) bool {
	for name := range strings.SplitSeq(path, "/") {
		if name == "" || name == "." || name == ".." || len(name) > maxName {
			return false
		}
	}
	return len(path) <= maxPath && !strings.Contains(path, "\x00")
}

// IgnoredBy returns a setting that is in use, but has no effect in a module that was admitted under the
// given wasm.RewriterVersion. It returns the setting's field in the API and its flag in the CLI, or
// empty strings if there is no such setting.
func (s Settings) IgnoredBy(rewriter uint32) (field, flag string) {
	switch {
	case rewriter >= 6: // the version that added these settings
	case len(s.OKStatuses) > 0:
		return "ok_statuses", "--ok-status"
	case s.ChunkEnv:
		return "chunk_env", "--chunk-env"
	case s.OutputFiles:
		return "output_files", "--output-files"
	case s.KeepStderr: // Versions 6 to 9 refuse it.
		return "keep_stderr", "--keep-stderr"
	case s.Resumable:
		return "resumable", "--segment"
	}
	return "", ""
}
