package split

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"
)

// magicBytes is the length of the longest signature of a compressed stream.
const magicBytes = 10

// bzip2Magic matches the start of a bzip2 stream. It includes the marker of the first block or of
// the stream's end, because plain text may begin with "BZh9" too.
var bzip2Magic = regexp.MustCompile(`^BZh[1-9](1AY&SY|\x17rE8P)`)

// compression returns the name of the compression format of a stream that begins with head, or ""
// if it is not one that [Decompress] can read.
func compression(head []byte) string {
	switch {
	case bytes.HasPrefix(head, []byte("\x1f\x8b")):
		return "gzip"
	case bytes.HasPrefix(head, []byte("\x28\xb5\x2f\xfd")),
		len(head) >= 4 && head[0]&0xf0 == 0x50 && string(head[1:4]) == "\x2a\x4d\x18": // a skippable frame, as pzstd writes first
		return "zstd"
	case bzip2Magic.Match(head[:min(len(head), magicBytes)]):
		return "bzip2"
	}
	return ""
}

// Decompress returns the content of a gzip, zstd or bzip2 stream, which it recognises by its first
// bytes, and the name of the format. Concatenated streams are read to the end. Any other input is
// returned unchanged, with an empty name.
//
// If the stream is truncated or corrupt, the reader fails with an error that is neither io.EOF nor
// io.ErrUnexpectedEOF.
func Decompress(r io.Reader) (content io.Reader, format string, err error) {
	in := bufio.NewReaderSize(r, 64<<10)
	head, err := in.Peek(magicBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, "", err
	}
	switch format = compression(head); format {
	case "gzip":
		content, err = gzip.NewReader(in)
	case "zstd":
		content, err = zstd.NewReader(in, zstd.WithDecoderConcurrency(1)) // starts no goroutine, so it need not be closed
	case "bzip2":
		content, err = bzip2.NewReader(in), nil
	default:
		return in, "", nil
	}
	if err != nil {
		return nil, format, damaged(format, err)
	}
	return decompressor{content, format}, format, nil
}

// decompressor wraps a decompressing reader and converts its errors with damaged.
type decompressor struct {
	io.Reader
	format string
}

func (d decompressor) Read(p []byte) (int, error) {
	n, err := d.Reader.Read(p)
	if err != nil && err != io.EOF {
		err = damaged(d.format, err)
	}
	return n, err
}

// damaged returns the error for a corrupt stream. It does not wrap the cause, which callers could
// mistake for the end of the input.
func damaged(format string, cause error) error {
	if errors.Is(cause, zstd.ErrWindowSizeExceeded) {
		return refuse("the zstd input needs too much memory to decompress: pipe it through zstd -dc --long=31")
	}
	return fmt.Errorf("the %s input is truncated or corrupt (%v): check it with %[1]s -t", format, cause)
}

// binaryFormat is a kind of file that cannot be cut into lines.
type binaryFormat struct {
	name   string
	at     int // the offset of the signature
	magic  string
	remedy string
}

const (
	saveAsUTF8 = "save it as UTF-8 so that it can be split into lines"
	exportCSV  = "export it as CSV first"
	useFiles   = "put such files into a directory and use --split files"
)

var binaryFormats = []binaryFormat{
	{"UTF-32", 0, "\xff\xfe\x00\x00", saveAsUTF8},
	{"UTF-32", 0, "\x00\x00\xfe\xff", saveAsUTF8},
	{"UTF-16", 0, "\xff\xfe", saveAsUTF8},
	{"UTF-16", 0, "\xfe\xff", saveAsUTF8},
	{"compressed with xz", 0, "\xfd7zXZ\x00", "pipe it through xz -dc"},
	{"compressed with lzma", 0, "\x5d\x00\x00", "pipe it through xz -dc"},
	{"compressed with lz4", 0, "\x04\x22\x4d\x18", "pipe it through lz4 -dc"},
	{"compressed with lzip", 0, "LZIP\x01", "pipe it through lzip -dc"},
	{"compressed with compress (.Z)", 0, "\x1f\x9d", "pipe it through gzip -dc"},
	{"compressed with Snappy", 0, "\xff\x06\x00\x00sNaPpY", "decompress it first"},
	{"a zip archive or a spreadsheet (xlsx, ods)", 0, "PK\x03\x04", "pipe an archive through unzip -p, or export a spreadsheet as CSV"},
	{"a tar archive", 257, "ustar", "pipe it through tar -xO, or unpack it and use --split files"},
	{"a 7z archive", 0, "7z\xbc\xaf\x27\x1c", "unpack it first"},
	{"a RAR archive", 0, "Rar!\x1a\x07", "unpack it first"},
	{"an Office document (xls, doc)", 0, "\xd0\xcf\x11\xe0", exportCSV},
	{"a Parquet file", 0, "PAR1", exportCSV},
	{"an Arrow file", 0, "ARROW1", exportCSV},
	{"an Avro file", 0, "Obj\x01", exportCSV},
	{"an ORC file", 0, "ORC", exportCSV},
	{"an HDF5 file", 0, "\x89HDF", exportCSV},
	{"a NumPy array", 0, "\x93NUMPY", exportCSV},
	{"an SQLite database", 0, "SQLite format 3\x00", exportCSV},
	{"a PDF document", 0, "%PDF-", useFiles},
	{"a PNG image", 0, "\x89PNG", useFiles},
	{"a JPEG image", 0, "\xff\xd8\xff", useFiles},
	{"a GIF image", 0, "GIF8", useFiles},
	{"a WebAssembly module", 0, "\x00asm", useFiles},
	{"an executable (ELF)", 0, "\x7fELF", useFiles},
}

// matches reports whether head, the beginning of a file, has the format's signature. A signature of
// only letters and digits could also be the first word of a text, so it counts only if the first
// 512 bytes contain a control character.
func (f binaryFormat) matches(head []byte) bool {
	if !bytes.HasPrefix(head[min(f.at, len(head)):], []byte(f.magic)) {
		return false
	}
	isWord := strings.Trim(strings.ToLower(f.magic), "abcdefghijklmnopqrstuvwxyz0123456789") == ""
	return !isWord || slices.ContainsFunc(head[:min(len(head), 512)], func(c byte) bool { return c < '\t' || c > '\r' && c < '\x1a' })
}

// refuseBinary returns an error if head, the beginning of the input, has the signature of a known
// binary format or contains a NUL byte. The error names the format if it is known.
func refuseBinary(head []byte) error {
	if format := compression(head); format != "" {
		return refuse("the input is still compressed with %s after it was decompressed once: pipe it through %[1]s -dc", format)
	}
	for _, f := range binaryFormats {
		if f.matches(head) {
			return refuse("the input is %s: %s", f.name, f.remedy)
		}
	}
	if before, _, ok := bytes.Cut(head, []byte{0}); ok {
		return refuseNUL(1 + bytes.Count(before, []byte("\n")))
	}
	return nil
}

func refuseNUL(line int) error {
	return refuse("line %d has a NUL byte, so the input is binary or UTF-16: cut binary data with --split bytes=N, "+
		`save text as UTF-8, or remove stray NUL bytes with tr -d '\000'`, line)
}
