package submit

import (
	"bytes"
	"errors"
	"io"
	"os"

	"github.com/shardy-network/orchestrator/gateway/client/submit/split"
)

// CSVOptions describe a CSV file whose format cannot be inferred.
type CSVOptions struct {
	HeaderLine uint32 // the number of the header's line; 0 means the first
	Delimiter  string // one character, or "tab"
	NoQuotes   bool   // quotes are ordinary characters
}

// options returns the scanner's options for a value of --split.
func (f CSVOptions) options(mode string) (split.Options, error) {
	o := split.Options{MaxChunk: MaxInput, CSV: mode == "csv", HeaderLine: int(f.HeaderLine), NoQuotes: f.NoQuotes}
	switch d := f.Delimiter; {
	case !o.CSV && f != CSVOptions{}:
		return o, Usagef("--header-line, --delimiter and --no-quotes require --split csv")
	case d == "tab" || d == `\t`:
		o.Delimiter = '\t'
	case len(d) == 1 && d != `"` && d != "\r" && d != "\n":
		o.Delimiter = d[0]
	case d != "":
		return o, Usagef("--delimiter %q: want tab, or one ASCII character other than a quote or a line end", d)
	}
	return o, nil
}

// textError marks the scanner's errors about malformed input as usage errors.
func textError(err error) error {
	if _, refused := errors.AsType[split.Error](err); refused {
		return usage(err)
	}
	return err
}

// decompressed returns an Input with the decompressed content if in is compressed with gzip, zstd
// or bzip2. A large result is a pipe, which can be read only once. If in is not compressed, the
// result has the same content as in.
func (in Input) decompressed() (Input, error) {
	raw, err := in.open()
	if err != nil {
		return in, err
	}
	content, format, err := split.Decompress(raw)
	if err != nil || format == "" && in.file != "" {
		return in, errors.Join(textError(err), raw.Close())
	}
	out, err := readStream(content)
	if out.rest == nil { // If there is more, the upload reads it, and the file stays open until the command exits.
		err = errors.Join(textError(err), raw.Close())
	}
	return out, err
}

// CutText splits an input of known size between lines or records. It reads the input once and keeps
// only the positions of the chunks. If size is 0, it chooses a size automatically.
func (in Input) CutText(size uint64, o split.Options) (p Chunks, err error) {
	text, err := in.open()
	if err != nil {
		return p, err
	}
	defer text.Close()
	o.Size, o.Length = int(min(size, MaxInput)), in.Size
	s, err := split.NewScanner(text, o)
	if err != nil {
		return p, textError(err)
	}
	p = Chunks{cut: &cutInput{in: in, bounds: []int64{s.Offset()}, lines: []int64{int64(s.Line())}, scanner: s}, notes: s.Notes()}
	for {
		_, err := s.Next()
		switch {
		case errors.Is(err, io.EOF) && p.Count() > 0:
			return p, nil
		// On io.EOF, the input is a header without records, which still makes one chunk.
		case err != nil && !errors.Is(err, io.EOF):
			return p, textError(err)
		case p.Count() == MaxChunks:
			return p, tooManyChunks(o.Records)
		}
		p.cut.bounds, p.cut.lines = append(p.cut.bounds, s.Offset()), append(p.cut.lines, int64(s.Line()))
	}
}

// tooManyChunks returns the error for an input with more than MaxChunks chunks. records is the
// number of records per chunk, if --split gives one.
func tooManyChunks(records int) error {
	remedy := "set a larger --chunk-size"
	if records > 0 {
		remedy = "give --split a higher number"
	}
	return Usagef("the input has more than 1,000,000 chunks: %s", remedy)
}

// open returns a reader for the input from its start. A file is read only up to the size that
// openInput recorded.
func (in Input) open() (io.ReadCloser, error) {
	if in.rest != nil {
		return io.NopCloser(io.MultiReader(bytes.NewReader(in.Data), in.rest)), nil
	}
	if in.file == "" {
		return io.NopCloser(bytes.NewReader(in.Data)), nil
	}
	f, err := os.Open(in.file)
	if err != nil {
		return nil, err
	}
	return struct {
		io.Reader
		io.Closer
	}{io.LimitReader(f, in.Size), f}, nil
}
