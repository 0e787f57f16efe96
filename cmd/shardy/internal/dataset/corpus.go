package dataset

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// A Corpus is a file of texts: one per line, one per row of a table, or one per JSON document. Its
// texts are read on demand.
type Corpus struct {
	Notes []string // what was assumed about the file's format

	original *inputFile
	in       *inputFile // in UTF-8
	idColumn string     // the heading of the ids; empty if the texts have none
	start    position
	readFrom func(position) textReader

	count int
	index []position // of every textsPerEntry-th text
}

const textsPerEntry = 16

// A textRecord is one text of a corpus.
type textRecord struct {
	text, id string
	line     int
	end      position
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
	c := &Corpus{original: file}
	if err := c.open(o); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *Corpus) open(o TableOptions) (err error) {
	if err := o.validate(); err != nil {
		return err
	}
	if c.in, err = decodeCorpus(c.original); err != nil {
		return err
	}
	head, err := c.in.head()
	if err != nil {
		return err
	}
	if bytes.HasPrefix(head, []byte(byteOrderMark)) {
		c.start.offset = int64(len(byteOrderMark))
	}
	extension := filepath.Ext(strings.TrimSuffix(strings.ToLower(c.in.name), ".gz"))
	hasColumns := len(o.Columns) > 0 || o.IDColumn != "" || o.Header != ""
	switch {
	case len(o.Columns) > 1 || o.Decimal != "":
		return inputErrorf("with --tokenizer, --columns must name one column of texts, and --decimal does not apply")
	case extension == ".jsonl" || extension == ".ndjson" || extension == ".json" || hasColumns && bytes.HasPrefix(head[c.start.offset:], []byte("{")):
		c.openDocuments(o)
	case extension == ".csv" || extension == ".tsv" || hasColumns:
		return c.openTable(head, extension == ".tsv", o)
	case bytes.Count(head, []byte("\r")) > 1 && !bytes.Contains(head, []byte("\n")):
		return inputErrorf("the lines of %s end in carriage returns: save it with line feeds", c.in.name)
	default:
		c.readFrom = c.readLines
		if line, _, _ := bytes.Cut(head[c.start.offset:], []byte("\n")); bytes.HasPrefix(line, []byte("{")) && json.Valid(line) {
			c.Notes = append(c.Notes, c.in.name+" begins with a JSON object, but each whole line is read as a text: name the field of texts with --columns")
		}
	}
	return nil
}

// decodeCorpus decompresses a file and converts it from UTF-16, where either is necessary. Unlike
// for a table, no other encoding is assumed, because a wrong guess would change the results.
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
		return in.derive(transform.NewReader(in.from(0), unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder()))
	case bytes.HasPrefix(head, []byte(arrayMagic)), bytes.HasPrefix(head, []byte("PK\x03\x04")), bytes.HasPrefix(head, []byte("PAR1\x15")):
	case bytes.Count(head, []byte{0}) <= len(head)/8: // UTF-16 without a byte-order mark has more
		return in, nil
	}
	return nil, inputErrorf("%s is not text in UTF-8, or in UTF-16 with a byte-order mark, which --tokenizer requires", in.name)
}

// Scan calls f with every text, in order, and adds the text's line to an error that f returns. It
// must be called once, before [Corpus.Samples].
func (c *Corpus) Scan(f func(text string) error) error {
	at := c.start
	for next := c.readFrom(at); ; c.count++ {
		r, err := next()
		switch {
		case errors.Is(err, io.EOF) && c.count == 0:
			return inputErrorf("%s has no texts", c.in.name)
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case !utf8.ValidString(r.text) || !utf8.ValidString(r.id):
			return c.invalidUTF8(r.line)
		}
		if err := f(r.text); err != nil {
			return inputErrorf("%s: line %d: %w", c.in.name, r.line, err)
		}
		if c.count%textsPerEntry == 0 {
			c.index = append(c.index, at)
		}
		at = r.end
	}
}

func (c *Corpus) invalidUTF8(line int) error {
	return inputErrorf("%s: line %d is not valid UTF-8: save the file as UTF-8", c.in.name, line)
}

// each calls f with count texts from first on.
func (c *Corpus) each(first, count int, f func(i int, r textRecord) error) error {
	next := c.readFrom(c.index[first/textsPerEntry])
	for i := first - first%textsPerEntry; i < first+count; i++ {
		r, err := next()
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
func (c *Corpus) Samples(encode func(to []byte, i int, text string) ([]byte, error)) *Samples {
	s := &Samples{Count: c.count, idColumn: c.idColumn}
	s.Read = func(at, count int) (all []byte, err error) {
		err = c.each(at, count, func(i int, r textRecord) (err error) {
			all, err = encode(all, i, r.text)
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
