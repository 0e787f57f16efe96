package workcmd

import (
	"errors"
	"io"
	"iter"
	"os"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/split"
)

const (
	MaxChunks       = 100_000
	minDefaultChunk = 64 << 10  // bytes of a chunk of lines, when nobody says how large it shall be
	maxDefaultChunk = 512 << 10 // what the slowest worker of tier 1 is offered
)

// pieces is what an input was cut into: chunks in memory, or places from which they are read when they are needed.
type Chunks struct {
	pipe     *pipe // gives the chunks one after the other, in place of all that follows
	InMemory [][]byte
	Names    []string // of the files that the chunks are, relative to their folder; nil: one input was cut
	extents  []extent
	data     []byte         // that places without a file are in
	scanner  *split.Scanner // that found the places, and adds the header to each; nil: they are chunks as they are
	notes    []string       // what was left out of the input, or is changed in it
	Sizes    []int          // of chunks that are made when they are needed
	Load     func(i int) ([]byte, error)
}

// place is where a chunk lies.
type extent struct {
	file    string // empty: in memory
	offset  int64
	size    int
	modTime int64 // when the file was changed last, in nanoseconds: it must not change until it is sent
}

func (p *Chunks) Count() int { return len(p.InMemory) + len(p.extents) + len(p.Sizes) }

// bytes is the size of a chunk.
func (p *Chunks) Size(i int) int {
	if p.InMemory != nil {
		return len(p.InMemory[i])
	}
	if p.Load != nil {
		return p.Sizes[i]
	}
	if p.scanner != nil {
		return len(p.scanner.Header()) + p.extents[i].size
	}
	return p.extents[i].size
}

// largest is the size of the largest chunk, of a pipe that of the first.
func (p *Chunks) largest() (n int) {
	if p.pipe != nil {
		return len(p.pipe.first)
	}
	for i := range p.Count() {
		n = max(n, p.Size(i))
	}
	return n
}

// chunk reads one.
func (p *Chunks) Chunk(i int) ([]byte, error) {
	if p.InMemory != nil {
		return p.InMemory[i], nil
	}
	if p.Load != nil {
		return p.Load(i)
	}
	data, err := p.read(p.extents[i])
	if err == nil && p.scanner != nil {
		data = p.scanner.Chunk(data)
	}
	return data, err
}

func (p *Chunks) read(e extent) ([]byte, error) {
	if e.file == "" {
		return p.data[e.offset:][:e.size:e.size], nil
	}
	f, err := os.Open(e.file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	out := make([]byte, e.size)
	n, err := f.ReadAt(out, e.offset)
	info, serr := f.Stat()
	switch {
	case serr != nil:
		return nil, serr
	case n < e.size && !errors.Is(err, io.EOF):
		return nil, err
	case n < e.size || info.ModTime().UnixNano() != e.modTime:
		return nil, core.Exitf(core.ExitFailed, "%s was changed while it was read, and nothing was submitted: copy it first, or pipe it into --input -", e.file)
	}
	return out, nil
}

// all gives every chunk's size and how to read it.
func (p *Chunks) all() iter.Seq2[int, func() ([]byte, error)] {
	if p.pipe != nil {
		return p.pipe.all()
	}
	return func(yield func(int, func() ([]byte, error)) bool) {
		for i := range p.Count() {
			if !yield(p.Size(i), func() ([]byte, error) { return p.Chunk(i) }) {
				return
			}
		}
	}
}

// input is what is to be cut: a file that is read piece by piece, something in memory, or a pipe.
type Input struct {
	file    string // empty: data
	Data    []byte
	Size    int64
	modTime int64     // of a file: when it was changed last
	rest    io.Reader // of a pipe: what comes after data; nil: nothing does
}

// openInput looks at a file. Of what is none, as standard input, it reads the beginning, which may be all.
func openInput(a *core.App, name string) (in Input, err error) {
	if err := a.DeclareInput(name); err != nil {
		return in, err
	}
	var r io.Reader = a.In
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return in, err
		}
		info, err := f.Stat()
		if err != nil {
			return in, errors.Join(err, f.Close())
		}
		if info.IsDir() {
			return in, errors.Join(core.Usagef("%s is a directory: name a file, or use --input with --split files", name), f.Close())
		}
		if info.Mode().IsRegular() {
			return Input{file: name, Size: info.Size(), modTime: info.ModTime().UnixNano()}, f.Close()
		}
		r = f // open until the end: whoever writes into a pipe would notice
	}
	return readStream(r)
}

// readStream reads as much of a stream as one chunk may hold, which may be all of it.
func readStream(r io.Reader) (in Input, err error) {
	in.Data, err = io.ReadAll(io.LimitReader(r, MaxInput+1))
	if in.Size = int64(len(in.Data)); in.Size > MaxInput {
		in.rest = r
	}
	return in, err
}

// cut looks where the input can be cut as the flags say.
func splitInput(a *core.App, f *RunFlags) (p Chunks, err error) {
	mode, size := f.split, f.chunk
	if n, ok := strings.CutPrefix(mode, "bytes="); ok {
		if size, err = strconv.ParseUint(n, 10, 64); err != nil || size == 0 || f.chunk != 0 {
			return p, core.Usagef("--split %s: want a number of bytes, and no --chunk-size", mode)
		}
		mode = ""
	}
	text, err := f.csv.options(mode)
	if err != nil {
		return p, err
	}
	switch mode {
	case "", "lines", "csv":
	case "files":
		return splitDir(a, f.Input, f.Hidden)
	default:
		return p, core.Usagef("--split %s: want lines, csv, bytes=N or files", mode)
	}
	in, err := openInput(a, f.Input)
	if err == nil && mode != "" {
		in, err = in.decompressed()
	}
	switch {
	case err != nil:
		return p, err
	case mode == "" && in.rest != nil:
		return in.splitPipeBytes(size)
	case mode == "":
		return in.splitBytes(size)
	case in.rest != nil:
		return in.splitPipeText(size, text)
	}
	return in.CutText(size, text)
}

// cutBytes cuts anywhere; the last chunk may be shorter.
func (in Input) splitBytes(size uint64) (p Chunks, err error) {
	if size == 0 {
		size = uint64(max(in.Size, 1))
	}
	switch {
	case size > MaxInput:
		return p, core.Usagef("chunks of %s: the orchestrator takes at most %s, see --chunk-size", core.FormatBytes(size), core.FormatBytes(MaxInput))
	case uint64(in.Size)/size > MaxChunks:
		return p, core.Usagef("--chunk-size %d makes more than 100,000 chunks", size)
	case in.Size == 0:
		return p, core.Usagef("the input is empty")
	}
	p.data = in.Data
	for at := int64(0); at < in.Size; at += int64(size) {
		p.extents = append(p.extents, extent{in.file, at, int(min(in.Size-at, int64(size))), in.modTime})
	}
	return p, nil
}

// readFolder makes a chunk of every file below a directory, in the order of their names.
func splitDir(a *core.App, dir string, hidden bool) (p Chunks, err error) {
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return p, core.Usagef("--split files: %s is no folder", dir)
	}
	files, err := a.ListFiles(dir, hidden)
	switch {
	case err != nil:
		return p, err
	case len(files) == 0:
		return p, core.Usagef("%s has no files", dir)
	case len(files) > MaxChunks:
		return p, core.Usagef("%s has more than 100,000 files", dir)
	}
	for _, f := range files {
		if f.Info.Size() > MaxInput {
			return p, core.Usagef("%s has %s: a chunk has at most %s", f.Path, core.FormatBytes(uint64(f.Info.Size())), core.FormatBytes(MaxInput))
		}
		opened, err := os.Open(f.Path) // an unreadable file is reported before the others are uploaded
		if err != nil {
			return p, err
		}
		opened.Close()
		p.extents = append(p.extents, extent{f.Path, 0, int(f.Info.Size()), f.Info.ModTime().UnixNano()})
		p.Names = append(p.Names, f.Name)
	}
	return p, nil
}
