package cli

import (
	"errors"
	"io"
	"iter"
	"os"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/split"
)

const (
	maxChunks   = 100_000
	leastPieces = 64 << 10  // bytes of a chunk of lines, when nobody says how large it shall be
	mostPieces  = 512 << 10 // what the slowest worker of tier 1 is offered
)

// pieces is what an input was cut into: chunks in memory, or places from which they are read when they are needed.
type pieces struct {
	pipe   *pipe // gives the chunks one after the other, in place of all that follows
	chunks [][]byte
	names  []string // of the files that the chunks are, relative to their folder; nil: one input was cut
	places []place
	data   []byte         // that places without a file are in
	text   *split.Scanner // that found the places, and adds the header to each; nil: they are chunks as they are
	notes  []string       // what was left out of the input, or is changed in it
	sizes  []int          // of chunks that are made when they are needed
	make   func(i int) ([]byte, error)
}

// place is where a chunk lies.
type place struct {
	file string // empty: in memory
	at   int64
	size int
	as   int64 // when the file was changed last, in nanoseconds: it must not change until it is sent
}

func (p *pieces) count() int { return len(p.chunks) + len(p.places) + len(p.sizes) }

// bytes is the size of a chunk.
func (p *pieces) bytes(i int) int {
	if p.chunks != nil {
		return len(p.chunks[i])
	}
	if p.make != nil {
		return p.sizes[i]
	}
	if p.text != nil {
		return len(p.text.Header()) + p.places[i].size
	}
	return p.places[i].size
}

// largest is the size of the largest chunk, of a pipe that of the first.
func (p *pieces) largest() (n int) {
	if p.pipe != nil {
		return len(p.pipe.first)
	}
	for i := range p.count() {
		n = max(n, p.bytes(i))
	}
	return n
}

// chunk reads one.
func (p *pieces) chunk(i int) ([]byte, error) {
	if p.chunks != nil {
		return p.chunks[i], nil
	}
	if p.make != nil {
		return p.make(i)
	}
	data, err := p.read(p.places[i])
	if err == nil && p.text != nil {
		data = p.text.Chunk(data)
	}
	return data, err
}

func (p *pieces) read(x place) ([]byte, error) {
	if x.file == "" {
		return p.data[x.at:][:x.size:x.size], nil
	}
	f, err := os.Open(x.file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	out := make([]byte, x.size)
	n, err := f.ReadAt(out, x.at)
	info, serr := f.Stat()
	switch {
	case serr != nil:
		return nil, serr
	case n < x.size && !errors.Is(err, io.EOF):
		return nil, err
	case n < x.size || info.ModTime().UnixNano() != x.as:
		return nil, failed(exitFailed, "%s was changed while it was read, and nothing was submitted: copy it first, or pipe it into --input -", x.file)
	}
	return out, nil
}

// all gives every chunk's size and how to read it.
func (p *pieces) all() iter.Seq2[int, func() ([]byte, error)] {
	if p.pipe != nil {
		return p.pipe.all()
	}
	return func(yield func(int, func() ([]byte, error)) bool) {
		for i := range p.count() {
			if !yield(p.bytes(i), func() ([]byte, error) { return p.chunk(i) }) {
				return
			}
		}
	}
}

// input is what is to be cut: a file that is read piece by piece, something in memory, or a pipe.
type input struct {
	file string // empty: data
	data []byte
	size int64
	as   int64     // of a file: when it was changed last
	rest io.Reader // of a pipe: what comes after data; nil: nothing does
}

// openInput looks at a file. Of what is none, as standard input, it reads the beginning, which may be all.
func (a *app) openInput(name string) (in input, err error) {
	if err := a.reads(name); err != nil {
		return in, err
	}
	var r io.Reader = a.in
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
			return in, errors.Join(usage("%s is a directory: name a file, or use --input with --split files", name), f.Close())
		}
		if info.Mode().IsRegular() {
			return input{file: name, size: info.Size(), as: info.ModTime().UnixNano()}, f.Close()
		}
		r = f // open until the end: whoever writes into a pipe would notice
	}
	return readStream(r)
}

// readStream reads as much of a stream as one chunk may hold, which may be all of it.
func readStream(r io.Reader) (in input, err error) {
	in.data, err = io.ReadAll(io.LimitReader(r, maxInput+1))
	if in.size = int64(len(in.data)); in.size > maxInput {
		in.rest = r
	}
	return in, err
}

// cut looks where the input can be cut as the flags say.
func (a *app) cut(f *runFlags) (p pieces, err error) {
	how, size := f.split, f.chunk
	if n, ok := strings.CutPrefix(how, "bytes="); ok {
		if size, err = strconv.ParseUint(n, 10, 64); err != nil || size == 0 || f.chunk != 0 {
			return p, usage("--split %s: want a number of bytes, and no --chunk-size", how)
		}
		how = ""
	}
	text, err := f.csv.options(how)
	if err != nil {
		return p, err
	}
	switch how {
	case "", "lines", "csv":
	case "files":
		return a.readFolder(f.input, f.hidden)
	default:
		return p, usage("--split %s: want lines, csv, bytes=N or files", how)
	}
	in, err := a.openInput(f.input)
	if err == nil && how != "" {
		in, err = in.decompressed()
	}
	switch {
	case err != nil:
		return p, err
	case how == "" && in.rest != nil:
		return in.cutPipeBytes(size)
	case how == "":
		return in.cutBytes(size)
	case in.rest != nil:
		return in.cutPipeText(size, text)
	}
	return in.cutText(size, text)
}

// cutBytes cuts anywhere; the last chunk may be shorter.
func (in input) cutBytes(size uint64) (p pieces, err error) {
	if size == 0 {
		size = uint64(max(in.size, 1))
	}
	switch {
	case size > maxInput:
		return p, usage("chunks of %s: the orchestrator takes at most %s, see --chunk-size", bytesText(size), bytesText(maxInput))
	case uint64(in.size)/size > maxChunks:
		return p, usage("--chunk-size %d makes more than 100,000 chunks", size)
	case in.size == 0:
		return p, usage("the input is empty")
	}
	p.data = in.data
	for at := int64(0); at < in.size; at += int64(size) {
		p.places = append(p.places, place{in.file, at, int(min(in.size-at, int64(size))), in.as})
	}
	return p, nil
}

// readFolder makes a chunk of every file below a directory, in the order of their names.
func (a *app) readFolder(folder string, hidden bool) (p pieces, err error) {
	if info, err := os.Stat(folder); err == nil && !info.IsDir() {
		return p, usage("--split files: %s is no folder", folder)
	}
	files, err := a.listFiles(folder, hidden)
	switch {
	case err != nil:
		return p, err
	case len(files) == 0:
		return p, usage("%s has no files", folder)
	case len(files) > maxChunks:
		return p, usage("%s has more than 100,000 files", folder)
	}
	for _, f := range files {
		if f.info.Size() > maxInput {
			return p, usage("%s has %s: a chunk has at most %s", f.path, bytesText(uint64(f.info.Size())), bytesText(maxInput))
		}
		opened, err := os.Open(f.path) // an unreadable file is reported before the others are uploaded
		if err != nil {
			return p, err
		}
		opened.Close()
		p.places = append(p.places, place{f.path, 0, int(f.info.Size()), f.info.ModTime().UnixNano()})
		p.names = append(p.names, f.name)
	}
	return p, nil
}
