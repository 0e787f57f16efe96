package dataset

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
)

// A Corpus is a file of texts: one per line, one per row of a table, or one per JSON document. Its
// texts are read on demand.
type Corpus struct {
	Notes []string // what was assumed about the file's format
	Texts int      // per sample: 1, or 2 for pairs

	original *inputFile
	in       *inputFile // in UTF-8
	idColumn string     // the heading of the ids; empty if the texts have none
	start    position
	readFrom func(position) textReader

	count   int // without the skipped texts
	skipped []SkippedSample
	index   []position // of every textsPerEntry-th text
}

const textsPerEntry = 16

// A textRecord is one text or pair of a corpus.
type textRecord struct {
	texts  []string
	id     string
	broken error // why the record cannot be used; the next one can still be read
	line   int
	end    position
}

// A textReader returns the next text, or io.EOF.
type textReader func() (textRecord, error)

// OpenCorpus opens the named file, or stdin if name is "-". The file has one text per line, unless
// its extension is that of a table or of JSON lines, or an option names a column. The caller must
// close the corpus after the last use of its samples.
func OpenCorpus(name string, stdin io.Reader, o TableOptions) (*Corpus, error) {
	file, err := openInput(name, stdin)
	if err != nil {
		return nil, err
	}
	c := &Corpus{original: file, Texts: 1}
	if err := c.open(o); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// decode sets the text of the corpus and its start, and returns its first bytes.
func (c *Corpus) decode() (head []byte, err error) {
	if c.in, err = decodeCorpus(c.original); err != nil {
		return nil, err
	}
	head, err = c.in.head()
	if bytes.HasPrefix(head, []byte(byteOrderMark)) {
		c.start.offset = int64(len(byteOrderMark))
	}
	return head, err
}

// checkLineEnds refuses a file whose lines would be read as one.
func (c *Corpus) checkLineEnds(head []byte) error {
	if bytes.Count(head, []byte("\r")) > 1 && !bytes.Contains(head, []byte("\n")) {
		return inputErrorf("the lines of %s end in carriage returns: save it with line feeds", c.in.name)
	}
	return nil
}

func (c *Corpus) open(o TableOptions) error {
	if err := o.validate(); err != nil {
		return err
	}
	head, err := c.decode()
	if err != nil {
		return err
	}
	extension := filepath.Ext(strings.TrimSuffix(strings.ToLower(c.in.name), ".gz"))
	hasColumns := len(o.Columns) > 0 || o.IDColumn != "" || o.Header != ""
	switch {
	case len(o.Columns) > 2 || o.Decimal != "":
		return inputErrorf("with --tokenizer, --columns must name one or two columns, and --decimal does not apply")
	case extension == ".jsonl" || extension == ".ndjson" || extension == ".json" || hasColumns && bytes.HasPrefix(head[c.start.offset:], []byte("{")):
		c.openDocuments(o)
	case extension == ".csv" || extension == ".tsv" || hasColumns:
		return c.openTable(extension == ".tsv", o)
	default:
		if err := c.checkLineEnds(head); err != nil {
			return err
		}
		c.readFrom = c.readLines
		if line, _, _ := bytes.Cut(head[c.start.offset:], []byte("\n")); bytes.HasPrefix(line, []byte("{")) && json.Valid(line) {
			c.Notes = append(c.Notes, c.in.name+" begins with a JSON object, but each whole line is read as a text: name the field of texts with --columns")
		}
	}
	return nil
}

// decodeCorpus decompresses a file and converts it from UTF-16, where either is necessary.
func decodeCorpus(in *inputFile) (*inputFile, error) {
	in, err := decompress(in)
	if err != nil {
		return nil, err
	}
	head, err := in.head()
	switch {
	case err != nil:
		return nil, err
	case bytes.HasPrefix(head, []byte("\xff\xfe\x00\x00")):
	case bytes.HasPrefix(head, []byte("\xff\xfe")), bytes.HasPrefix(head, []byte("\xfe\xff")):
		return fromUTF16(in)
	case bytes.HasPrefix(head, []byte(arrayMagic)), bytes.HasPrefix(head, []byte("PK\x03\x04")), bytes.HasPrefix(head, []byte("PAR1\x15")):
	case bytes.Count(head, []byte{0}) <= len(head)/8: // UTF-16 without a byte-order mark has more
		return in, nil
	}
	return nil, inputErrorf("%s is not text in UTF-8, or in UTF-16 with a byte-order mark, as a file of texts must be", in.name)
}

// Scan calls f with every text or pair, in order. It skips up to maxFailures that cannot be read or for which f returns
// an error. It must be called once, before [Corpus.Samples].
func (c *Corpus) Scan(ctx context.Context, maxFailures int, f func(texts []string) error) error {
	at := c.start
	next := c.readFrom(at)
	for ctx.Err() == nil {
		r, err := next()
		switch {
		case errors.Is(err, io.EOF) && c.count > 0:
			return nil
		case errors.Is(err, io.EOF) && len(c.skipped) > 0:
			return inputErrorf("no text can be read: %w", c.skipped[0].Reason)
		case errors.Is(err, io.EOF):
			return inputErrorf("%s has no texts", c.in.name)
		case err != nil:
			return err
		case r.broken == nil:
			if err := f(r.texts); err != nil {
				r.broken = fmt.Errorf("line %d: %w", r.line, err)
			}
		}
		if r.broken == nil {
			if c.count%textsPerEntry == 0 {
				c.index = append(c.index, at)
			}
			c.count++
		} else if err := c.skip(r, maxFailures); err != nil {
			return err
		}
		at = r.end
	}
	return ctx.Err()
}

func (c *Corpus) skip(r textRecord, maxFailures int) error {
	reason := fmt.Errorf("%s: %w", c.in.name, r.broken)
	switch {
	case maxFailures == 0:
		return inputErrorf("%w (--max-failures N skips up to N such texts)", reason)
	case len(c.skipped) == maxFailures:
		return inputErrorf("more texts are broken than --max-failures %d allows: %w", maxFailures, reason)
	}
	c.skipped = append(c.skipped, SkippedSample{Reason: reason, index: c.count + len(c.skipped), line: r.line})
	return nil
}

func (c *Corpus) isSkipped(line int) bool {
	_, found := slices.BinarySearchFunc(c.skipped, line, func(s SkippedSample, line int) int { return s.line - line })
	return found
}

// each calls f with count texts from first on.
func (c *Corpus) each(first, count int, f func(i int, r textRecord) error) error {
	next := c.readFrom(c.index[first/textsPerEntry])
	for i := first - first%textsPerEntry; i < first+count; i++ {
		r, err := next()
		for err == nil && c.isSkipped(r.line) {
			r, err = next()
		}
		err = cmp.Or(err, r.broken)
		if err == nil && i >= first {
			err = f(i, r)
		}
		if err != nil {
			return inputErrorf("%s changed while it was being read: %w", c.in.name, err)
		}
	}
	return nil
}

// Samples returns the texts as samples. The function encode appends the sample for text i, and must
// be safe for concurrent use.
func (c *Corpus) Samples(encode func(to []byte, i int, texts []string) ([]byte, error)) *Samples {
	s := &Samples{Count: c.count, Skipped: c.skipped, idColumn: c.idColumn}
	s.Read = func(at, count int) (all []byte, err error) {
		err = c.each(at, count, func(i int, r textRecord) (err error) {
			all, err = encode(all, i, r.texts)
			return err
		})
		return all, err
	}
	s.origin = func(i int) (line int, id string, err error) {
		err = c.each(i, 1, func(_ int, r textRecord) error {
			line, id = r.line, r.id
			return nil
		})
		return line, id, err
	}
	return s
}

// Close closes the file and removes its temporary files.
func (c *Corpus) Close() error { return c.original.close() }
