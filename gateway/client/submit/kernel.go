package submit

import (
	"errors"
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
)

// ParseKernel parses a WGSL kernel. Its errors start with file:line:column, which editors
// understand.
func ParseKernel(file string, text []byte) (*wgsl.Kernel, error) {
	k, err := wgsl.Parse(text)
	if e, ok := errors.AsType[*wgsl.Error](err); ok {
		return nil, Refusedf("%s:%d:%d: %s", file, e.Line, e.Column, e.Text)
	}
	return k, err
}

// applyKernelDefaults sets the chunk size, fuel and minimum memory that a kernel needs, unless
// flags set them. It returns the size of the kernel's chunks in bytes.
func applyKernelDefaults(ws *Workspace, file string, text []byte, f *Request) (chunk int, err error) {
	k, err := ParseKernel(file, text)
	if err != nil {
		return 0, err
	}
	shared, err := fillBuffers(ws, k, &f.ProgramOptions)
	if err != nil {
		return 0, err
	}
	chunk = k.Input() - shared
	if f.ChunkSize == 0 && f.Split == "" {
		f.ChunkSize = uint64(chunk)
	}
	if !f.IsGiven("fuel") {
		f.Fuel = k.Cost()
	}
	// Every worker has at least 64 MiB, so request a minimum only if the kernel needs more.
	if memory := k.Memory(); memory > 64<<20 && !f.IsGiven("min-memory") {
		f.Memory = memory
	}
	return chunk, nil
}

// fillBuffers assigns the --data files to the kernel's read buffers, adds them to p.SharedData, and
// returns their total size. The kernel's input is the shared data followed by the chunk, so the
// files must fill the first read buffers.
func fillBuffers(ws *Workspace, k *wgsl.Kernel, p *ProgramOptions) (bytes int, err error) {
	files := map[string]string{}
	for _, d := range p.Data {
		name, path, _ := strings.Cut(d, "=")
		if name == "" || path == "" || path == "-" || files[name] != "" {
			return 0, Usagef("--data %q: want BUFFER=FILE, at most once per buffer", d)
		}
		files[name] = path
	}
	inputs := k.Inputs()
	for ; len(files) > 0; inputs = inputs[1:] {
		if len(inputs) < 2 {
			return 0, Usagef("--data must name read buffers of the kernel other than the last one, which receives the chunk")
		}
		buffer := inputs[0]
		path := files[buffer.Name]
		if path == "" {
			return 0, Usagef("--data: buffer %s has no file, but buffers filled by --data must come first: reorder them in the kernel", buffer.Name)
		}
		delete(files, buffer.Name)
		in, err := openInput(ws, path)
		if err != nil {
			return 0, err
		}
		if in.file == "" || in.Size != int64(buffer.Bytes) {
			return 0, Usagef("--data %s=%s: want a file of %d bytes, the size of the buffer",
				buffer.Name, path, buffer.Bytes)
		}
		for at := int64(0); at < in.Size; at += PartBytes {
			p.SharedData.extents = append(p.SharedData.extents, extent{
				file:    in.file,
				offset:  at,
				size:    int(min(in.Size-at, PartBytes)),
				modTime: in.modTime,
			})
		}
		bytes += buffer.Bytes
	}
	p.Data = nil
	return bytes, nil
}

// checkKernel returns an error unless every chunk has the size that the kernel expects. It cannot
// check the chunks of a pipe, which have not been read yet.
func (b *Batch) checkKernel(want int) error {
	for i := range b.Count() {
		if n := b.Size(i); n != want {
			name := fmt.Sprint(i)
			if b.Names != nil {
				name = b.Names[i]
			}
			return Usagef("chunk %s has %d bytes, but %s requires %d per chunk: pad the input, or change the size of the kernel's buffers",
				name, n, b.File, want)
		}
	}
	return nil
}
