package workcmd

import (
	"errors"
	"strings"

	"github.com/shardy-network/orchestrator/actors/admission/kernel"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
)

// parseKernel reads a kernel. What it refuses has the place as editors know it.
func ParseKernel(file string, text []byte) (*kernel.Kernel, error) {
	k, err := kernel.Parse(text)
	if e, ok := errors.AsType[*kernel.Error](err); ok {
		return nil, core.Exitf(core.ExitRefused, "%s:%d:%d: %s", file, e.Line, e.Column, e.Text)
	}
	return k, err
}

// suitKernel asks for the chunks, the fuel and the memory that a kernel needs, where the flags say nothing. It returns how long a
// chunk is.
func applyKernelDefaults(a *core.App, file string, text []byte, f *RunFlags) (chunk int, err error) {
	k, err := ParseKernel(file, text)
	if err != nil {
		return 0, err
	}
	shared, err := fillBuffers(a, k, &f.ProgramFlags)
	if err != nil {
		return 0, err
	}
	chunk = k.Input() - shared
	if f.chunk == 0 && f.split == "" {
		f.chunk = uint64(chunk)
	}
	if !f.Changed("fuel") {
		f.Fuel = k.Cost()
	}
	if memory := k.Memory(); memory > 64<<20 && !f.Changed("min-memory") { // every worker has 64 MiB
		f.WorkFlags.Memory = memory
	}
	return chunk, nil
}

// fillBuffers takes the files of --data as what all chunks share. It goes before each of them, and so fills the first buffers.
func fillBuffers(a *core.App, k *kernel.Kernel, p *ProgramFlags) (bytes int, err error) {
	files := map[string]string{}
	for _, d := range p.data {
		name, path, _ := strings.Cut(d, "=")
		if name == "" || path == "" || path == "-" || files[name] != "" {
			return 0, core.Usagef("--data %q: want BUFFER=FILE, once for a buffer", d)
		}
		files[name] = path
	}
	inputs := k.Inputs()
	for ; len(files) > 0; inputs = inputs[1:] {
		if len(inputs) < 2 {
			return 0, core.Usagef("--data: a kernel's chunk fills its last read buffer, and --data others by their names")
		}
		buffer := inputs[0]
		path := files[buffer.Name]
		if path == "" {
			return 0, core.Usagef("--data: %s has no file, and the buffers that have one come first: exchange them in the kernel", buffer.Name)
		}
		delete(files, buffer.Name)
		in, err := openInput(a, path)
		if err != nil {
			return 0, err
		}
		if in.file == "" || in.Size != int64(buffer.Bytes) {
			return 0, core.Usagef("--data %s=%s: want a file of %d bytes, which is what the buffer holds", buffer.Name, path, buffer.Bytes)
		}
		for at := int64(0); at < in.Size; at += PartBytes {
			p.SharedData.extents = append(p.SharedData.extents, extent{in.file, at, int(min(in.Size-at, PartBytes)), in.modTime})
		}
		bytes += buffer.Bytes
	}
	p.data = nil
	return bytes, nil
}

// checkKernel refuses chunks that a kernel would not take. Those of a pipe are seen too late.
func (b *Batch) checkKernel(want int) error {
	for i := range b.Count() {
		if n := b.Size(i); n != want {
			return core.Usagef("chunk %s has %d bytes, and %s takes %d at a time: fill the input up, or change the length of the kernel's buffers",
				b.chunkName(uint32(i)), n, b.File, want)
		}
	}
	return nil
}
