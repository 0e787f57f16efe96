package dataset

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const byteOrderMark = "\ufeff"

// toUTF8 returns a text file in UTF-8, which is a temporary copy if the file is in UTF-16 or
// Windows-1252. The note is set if the encoding was assumed.
func toUTF8(in *inputFile, head []byte) (_ *inputFile, note string, err error) {
	switch {
	case bytes.HasPrefix(head, []byte("\xff\xfe\x00\x00")), bytes.HasPrefix(head, []byte("\x00\x00\xfe\xff")):
		return nil, "", inputErrorf("%s is in UTF-32: save it as UTF-8", in.name)
	case bytes.HasPrefix(head, []byte("\xff\xfe")), bytes.HasPrefix(head, []byte("\xfe\xff")):
		in, err = fromUTF16(in)
		return in, "", err
	case bytes.HasPrefix(head, []byte("PAR1\x15")), bytes.HasPrefix(head, []byte("ARROW1\x00")):
		return nil, "", inputErrorf("%s is a Parquet or Arrow file, which is not supported: save the table as CSV", in.name)
	case bytes.IndexByte(head[:min(len(head), 1000)], 0) >= 0:
		return nil, "", inputErrorf("%s is not a CSV table, an image or a NumPy array: it contains a zero byte", in.name)
	}
	return fromWindows1252(in)
}

var errMixedEncodings = errors.New("save the file as UTF-8")

// fromWindows1252 converts a file that is neither ASCII nor partly UTF-8. It returns any other file as it is, with
// errMixedEncodings if only a part is valid.
func fromWindows1252(in *inputFile) (_ *inputFile, note string, err error) {
	validLine, invalidLine, err := findNonASCII(in.from(0))
	if err != nil || invalidLine == 0 {
		return in, "", err
	}
	if validLine > 0 {
		return in, "", inputErrorf("%s: line %d is not valid UTF-8, although line %d is: %w",
			in.name, invalidLine, validLine, errMixedEncodings)
	}
	note = in.name + " is not valid UTF-8, and is read as Windows-1252"
	in, err = in.derive(transform.NewReader(in.from(0), charmap.Windows1252.NewDecoder()))
	return in, note, err
}

func fromUTF16(in *inputFile) (*inputFile, error) {
	decoder := unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder()
	return in.derive(transform.NewReader(in.from(0), decoder))
}

// findNonASCII returns the first line that has a valid multi-byte UTF-8 sequence, and the first that
// has an invalid byte. Either is 0 if there is none.
func findNonASCII(from io.Reader) (validLine, invalidLine int, err error) {
	r := bufio.NewReaderSize(from, 64<<10)
	for line := 1; ; {
		block, err := r.Peek(r.Size())
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, 0, err
		}
		if len(block) == 0 {
			return validLine, invalidLine, nil
		}
		at := 0
		for at < len(block) && (err != nil || len(block)-at >= utf8.UTFMax) {
			c, size := utf8.DecodeRune(block[at:])
			switch {
			case c == '\n':
				line++
			case size > 1 && validLine == 0:
				validLine = line
			case size == 1 && c == utf8.RuneError && invalidLine == 0:
				invalidLine = line
			}
			at += size
		}
		if _, err := r.Discard(at); err != nil {
			return 0, 0, err
		}
	}
}
