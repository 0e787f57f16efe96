package submit

import (
	"errors"
	"io"
	"iter"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/gateway/client/submit/split"
	"github.com/shardy-network/orchestrator/gateway/client/submit/sweep"
	"github.com/shardy-network/orchestrator/gateway/written/flagvalue"
)

// MaxChunks is the maximum number of chunks in a pipeline's input.
const MaxChunks = pipeline.MaxStageChunks

// Chunks is an input that has been split. The chunks come from exactly one source: a pipe,
// InMemory, a cut input, extents of files, the tasks of a sweep, or Load.
type Chunks struct {
	pipe     *pipe // if set, yields the chunks sequentially and the other sources are unused
	InMemory [][]byte
	Names    []string // file of each chunk, relative to the input directory; nil unless a directory was split
	extents  []extent
	cut      *cutInput
	tasks    *sweep.Plan
	source   string   // base name of the file that pipe or cut reads, if it has one
	notes    []string // messages about input that was skipped or changed
	Sizes    []int    // sizes of the chunks that Load produces on demand
	Load     func(i int) ([]byte, error)
}

// An extent is the location of a chunk in a file.
type extent struct {
	file   string
	offset int64
	size   int
	// modTime is the file's modification time in Unix nanoseconds. It must not change until the
	// chunk is uploaded.
	modTime int64
}

// Count returns the number of chunks. It is 0 for a pipe, whose length is unknown.
func (p *Chunks) Count() int {
	if p.tasks != nil {
		return p.tasks.Len
	}
	if p.cut != nil {
		return p.cut.count()
	}
	return len(p.InMemory) + len(p.extents) + len(p.Sizes)
}

// Size returns the size of chunk i in bytes.
func (p *Chunks) Size(i int) int {
	if p.tasks != nil {
		return p.tasks.Size(i)
	}
	if p.InMemory != nil {
		return len(p.InMemory[i])
	}
	if p.Load != nil {
		return p.Sizes[i]
	}
	if p.cut != nil {
		return p.cut.size(i)
	}
	return p.extents[i].size
}

// largest returns the size of the largest chunk. For a pipe it returns the size of the first chunk.
func (p *Chunks) largest() (n int) {
	if p.pipe != nil {
		return len(p.pipe.first)
	}
	for i := range p.Count() {
		n = max(n, p.Size(i))
	}
	return n
}

// Chunk returns the content of chunk i.
func (p *Chunks) Chunk(i int) ([]byte, error) {
	if p.tasks != nil {
		return p.tasks.Chunk(i)
	}
	if p.InMemory != nil {
		return p.InMemory[i], nil
	}
	if p.Load != nil {
		return p.Load(i)
	}
	if p.cut != nil {
		return p.cut.chunk(p.cut.read(i, i+1))
	}
	return p.extents[i].read()
}

// large returns access to chunk i if that exceeds MaxInput, and otherwise nil.
func (p *Chunks) large(i int) (io.ReaderAt, error) {
	switch {
	case p.pipe != nil || p.Size(i) <= MaxInput:
		return nil, nil
	case p.tasks != nil:
		return p.tasks.Source(i)
	case p.cut != nil && p.cut.scanner == nil:
		return p.cut.in.section(p.cut.bounds[i], int64(p.Size(i))), nil
	case p.extents != nil:
		return p.extents[i], nil
	}
	return nil, nil
}

func (e extent) read() ([]byte, error) {
	out := make([]byte, e.size)
	if _, err := e.ReadAt(out, 0); err != nil {
		return nil, err
	}
	return out, nil
}

// ReadAt implements [io.ReaderAt]. It fails if the file has changed.
func (e extent) ReadAt(p []byte, offset int64) (int, error) {
	f, err := os.Open(e.file)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	want := int(max(0, min(int64(len(p)), int64(e.size)-offset)))
	n, err := f.ReadAt(p[:want], e.offset+offset)
	info, serr := f.Stat()
	switch {
	case serr != nil:
		return 0, serr
	case n < want && !errors.Is(err, io.EOF):
		return 0, err
	case n < want || info.ModTime().UnixNano() != e.modTime:
		return 0, Failedf(
			"%s changed while it was being read: copy it first, or pipe it into --input -", e.file,
		)
	case n < len(p):
		return n, io.EOF
	}
	return n, nil
}

// all yields the size of each chunk and a function that reads it.
func (p *Chunks) all() iter.Seq2[int, func() ([]byte, error)] {
	if p.pipe != nil {
		return p.pipe.all()
	}
	if p.cut != nil {
		return p.cut.all()
	}
	return func(yield func(int, func() ([]byte, error)) bool) {
		for i := range p.Count() {
			if !yield(p.Size(i), func() ([]byte, error) { return p.Chunk(i) }) {
				return
			}
		}
	}
}

// An Input is the data to split. It is a regular file that is read on demand, a buffer in memory,
// or a pipe.
type Input struct {
	file    string // empty if the content is in Data
	Data    []byte
	Size    int64
	modTime int64     // modification time of file, in Unix nanoseconds
	rest    io.Reader // remainder of a pipe after Data; nil if Data is complete

	// These are set if a pipe was copied to a temporary file.
	spooled io.ReaderAt
	closer  io.Closer
}

// openInput opens the named input, or stdin for "-". For a regular file it records the size and
// modification time and reads nothing. From any other file, such as a pipe, it reads the beginning,
// which may be the whole content.
func openInput(ws *Workspace, name string) (in Input, err error) {
	if err := ws.DeclareInput(name); err != nil {
		return in, err
	}
	var r io.Reader = ws.In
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
			return in, errors.Join(Usagef("%s is a directory: specify a file", name), f.Close())
		}
		if info.Mode().IsRegular() {
			return Input{file: name, Size: info.Size(), modTime: info.ModTime().UnixNano()}, f.Close()
		}
		r = f // f stays open until the command exits, because the upload may read the rest of it later.
	}
	return readStream(r)
}

// readStream reads the beginning of r, up to one byte more than the maximum chunk size. It sets
// rest if r may have more.
func readStream(r io.Reader) (in Input, err error) {
	in.Data, err = io.ReadAll(io.LimitReader(r, MaxInput+1))
	in.Size = int64(len(in.Data))
	if in.Size > MaxInput {
		in.rest = r
	}
	return in, err
}

// parseSplit returns the mode of --split, which is empty for bytes, the chunk size, and the number
// of records per chunk. The numbers are 0 if they are not given.
func (f *Request) parseSplit() (mode string, size uint64, records int, err error) {
	mode, number, counted := strings.Cut(f.Split, "=")
	isText := mode == "lines" || mode == "csv" || slices.Contains(split.Layouts, split.Layout(mode))
	switch {
	case !counted && (isText || mode == "" || mode == "files"):
		return mode, f.ChunkSize, 0, nil
	case !counted || !isText && mode != "bytes":
		return "", 0, 0, Usagef("--split %s: want lines, csv, fasta, fastq, sdf or records, each optionally with =N, or bytes=N or files", f.Split)
	}
	number, err = flagvalue.PlainWhole(number)
	if err != nil {
		return "", 0, 0, Usagef("--split %s: %w", f.Split, err)
	}
	n, err := strconv.ParseUint(number, 0, 64)
	switch {
	case err != nil || n == 0 || f.ChunkSize != 0:
		return "", 0, 0, Usagef("--split %s: want a positive number, and no --chunk-size", f.Split)
	case mode == "bytes":
		return "", n, 0, nil
	}
	return mode, 0, int(min(n, MaxInput+1)), nil // No chunk can hold more records.
}

// splitInput splits the input into chunks as the flags specify. It calls halvings if the size is automatic.
func splitInput(ws *Workspace, f *Request, halvings func(Input) (uint8, error)) (p Chunks, err error) {
	mode, size, records, err := f.parseSplit()
	if err != nil {
		return p, err
	}
	text, err := f.CSV.options(mode)
	if err != nil {
		return p, err
	}
	text.Records = records
	text.RecordStart = f.RecordStart
	if slices.Contains(split.Layouts, split.Layout(mode)) {
		text.Layout = split.Layout(mode)
	}
	if (text.Layout == split.Marked) != (f.RecordStart != "") {
		return p, Usagef("--split records and --record-start require each other")
	}
	if mode == "files" {
		return splitDir(ws, f.Input, f.Hidden)
	}
	// A command line can be a program's whole input.
	optional := f.Sweep.Dashed && f.Split == "" && !f.IsGiven("input")
	var in Input
	if !optional || !ws.InIsTerminal {
		in, err = openInput(ws, f.Input)
	}
	if err == nil && optional && in.Size == 0 {
		return Chunks{InMemory: [][]byte{{}}}, nil
	}
	if err == nil && mode != "" {
		in, err = in.decompressed()
	}
	if err == nil && mode != "" && size == 0 && records == 0 {
		text.Halvings, err = halvings(in)
	}
	if err == nil && mode == "" && (size == 0 || size > MaxInput) {
		in, err = f.spoolInput(ws, in)
	}
	switch {
	case err != nil:
	case mode == "" && in.rest != nil:
		p, err = in.splitPipeBytes(size)
	case mode == "":
		p, err = in.splitBytes(size)
	case in.rest != nil:
		p, err = in.splitPipeText(size, text)
	default:
		p, err = in.CutText(size, text)
	}
	p.source = sourceName(f.Input)
	return p, err
}

// spoolInput prepares a pipe for chunks above MaxInput. Their size must be known before their upload.
func (f *Request) spoolInput(ws *Workspace, in Input) (Input, error) {
	if in.rest == nil {
		return in, nil
	}
	defer ws.Waiting("the end of the input")()
	limit := max(f.MemoryMiB<<20, minSpoolBytes)
	in, fits, err := in.spool(limit)
	f.spooled = in
	if err == nil && !fits {
		err = Usagef("the piped input exceeds %s: raise --memory, save it to a file, or make chunks of at most %s with --split or --chunk-size",
			FormatBytes(limit), FormatBytes(MaxInput))
	}
	return in, err
}

// splitBytes splits the input into chunks of size bytes; the last one may be shorter. A size of 0
// yields a single chunk.
func (in Input) splitBytes(size uint64) (p Chunks, err error) {
	if size == 0 {
		size = uint64(max(in.Size, 1))
	}
	switch {
	case size > maxLargeInput:
		return p, Usagef("a chunk of %s exceeds the limit of %s: make smaller chunks with --split or --chunk-size",
			FormatBytes(size), FormatBytes(maxLargeInput))
	case uint64(in.Size) > size*MaxChunks:
		return p, Usagef("--chunk-size %d would produce more than 1,000,000 chunks", size)
	case in.Size == 0:
		return p, Usagef("the input is empty")
	}
	p.cut = &cutInput{in: in}
	for at := int64(0); at < in.Size; at += int64(size) {
		p.cut.bounds = append(p.cut.bounds, at)
	}
	p.cut.bounds = append(p.cut.bounds, in.Size)
	return p, nil
}

// splitDir makes one chunk of each file below dir, sorted by name.
func splitDir(ws *Workspace, dir string, hidden bool) (p Chunks, err error) {
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return p, Usagef("--split files: %s is not a directory", dir)
	}
	files, err := ws.ListFiles(dir, hidden)
	switch {
	case err != nil:
		return p, err
	case len(files) == 0:
		return p, Usagef("%s contains no files", dir)
	case len(files) > MaxChunks:
		return p, Usagef("%s contains more than 1,000,000 files", dir)
	}
	for _, f := range files {
		if f.Info.Size() > maxLargeInput {
			return p, Usagef("%s is %s, which exceeds the maximum chunk size of %s",
				f.Path, FormatBytes(uint64(f.Info.Size())), FormatBytes(maxLargeInput))
		}
		e, err := wholeFile(f)
		if err != nil {
			return p, err
		}
		p.extents = append(p.extents, e)
		p.Names = append(p.Names, f.Name)
	}
	return p, nil
}

// wholeFile returns the extent of a file. It reports an unreadable one before any other is uploaded.
func wholeFile(f DirFile) (extent, error) {
	opened, err := os.Open(f.Path)
	if err != nil {
		return extent{}, err
	}
	return extent{file: f.Path, size: int(f.Info.Size()), modTime: f.Info.ModTime().UnixNano()}, opened.Close()
}

// MaxInput is the maximum size in bytes of a chunk that is sent in one piece, and of one that is cut from text.
const MaxInput = 16 << 20
