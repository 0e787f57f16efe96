package split

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/csv"
	"encoding/hex"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/klauspost/compress/zstd"
	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

var (
	asLines = Options{}
	asCSV   = Options{CSV: true}
)

// cut returns the chunks of a text as a program receives them.
func cut(text string, size int, o Options) (chunks []string, s *Scanner, err error) {
	if o.MaxChunk == 0 {
		o.MaxChunk = 16 << 20
	}
	o.Size, o.Length = size, int64(len(text))
	if s, err = NewScanner(iotest.HalfReader(strings.NewReader(text)), o); err != nil {
		return nil, nil, err
	}
	for {
		records, err := s.Next()
		if errors.Is(err, io.EOF) {
			return chunks, s, nil
		}
		if err != nil {
			return chunks, s, err
		}
		chunks = append(chunks, string(s.Chunk(records)))
	}
}

func TestRecords(t *testing.T) {
	for name, c := range map[string]struct {
		input   string
		o       Options
		header  string
		records []string
		note    string
	}{
		"CR":                   {"a\rb\r\rc", asLines, "", []string{"a\n", "b\n", "\n", "c"}, "CR"},
		"CR as data":           {"1%\r2%\ndone\n", asLines, "", []string{"1%\r2%\n", "done\n"}, ""},
		"words like signature": {"PAR1 gene\nBZh9\n", asLines, "", []string{"PAR1 gene\n", "BZh9\n"}, ""},
		"Latin-1":              {"gr\xfcn\nx\n", asLines, "", []string{"gr\xfcn\n", "x\n"}, ""},
		"CSV with CR":          {"a,b\r1,\"x\ny\rz\"\r2,w\r", asCSV, "a,b\n", []string{"1,\"x\ny\rz\"\n", "2,w\n"}, "CR"},
		"CR CR LF":             {"a,b\r\r\n1,2\r\r\n", asCSV, "a,b\r\r\n", []string{"1,2\r\r\n"}, ""},
		"text after a quote":   {"a,b\n\"Big\" Joe,1\n\"pipe 5\" long\",2\n", asCSV, "a,b\n", []string{"\"Big\" Joe,1\n", "\"pipe 5\" long\",2\n"}, ""},
		"backslash in a line":  {"a,b\n1,\"x \\\" y\"\n2,z\n", asCSV, "a,b\n", []string{"1,\"x \\\" y\"\n", "2,z\n"}, ""},
		"space before a quote": {"a, b\n1, \"x\ny\"\n2, z\n", asCSV, "a, b\n", []string{"1, \"x\ny\"\n", "2, z\n"}, ""},
		"another delimiter as data": {
			"a,b\n1,x;\"y\n2,z;w\n", asCSV, "a,b\n", []string{"1,x;\"y\n", "2,z;w\n"}, "",
		},
		"decimal commas":    {"a;b\n1,5;2,5\n3,5;\"x\ny\"\n", asCSV, "a;b\n", []string{"1,5;2,5\n", "3,5;\"x\ny\"\n"}, ""},
		"unusual delimiter": {"a:b\n1:\"x\ny\"\n2:5\"\n", asCSV, "a:b\n", []string{"1:\"x\ny\"\n", "2:5\"\n"}, ""},
		"one column":        {"a\n5\" nail\n\"x\ny\"\nb, c\n", asCSV, "a\n", []string{"5\" nail\n", "\"x\ny\"\n", "b, c\n"}, ""},
		"row names":         {",a\nx,y\nz,w\n", asCSV, ",a\n", []string{"x,y\n", "z,w\n"}, ""},
		"ragged rows":       {"a,b,c\n1,2\n3,4,5,6\n7,8,9\n", asCSV, "a,b,c\n", []string{"1,2\n", "3,4,5,6\n", "7,8,9\n"}, ""},
		"trailing commas":   {"a,b\n1,2,\n3,4,\n", asCSV, "a,b\n", []string{"1,2,\n", "3,4,\n"}, ""},
		"blank lines first": {"\n\r\na,b\n1,2\n", asCSV, "a,b\n", []string{"1,2\n"}, ""},
		"sep line":          {"\ufeffsep=;\r\na;b,c\r\n1;x,\"y\r\n", asCSV, "a;b,c\r\n", []string{"1;x,\"y\r\n"}, "line 1 names the delimiter ';'"},
		"quoted sep line":   {"\"sep=|\"\na|b\n1|2\n", asCSV, "a|b\n", []string{"1|2\n"}, "line 1 names"},
		"header line":       {"\"Title\n\na,b\n1,2\n", Options{CSV: true, HeaderLine: 3}, "a,b\n", []string{"1,2\n"}, "above the header on line 3"},
		"header confirmed":  {"a\n1,2\n3,4\n", Options{CSV: true, HeaderLine: 1}, "a\n", []string{"1,2\n", "3,4\n"}, ""},
		"no quotes":         {"a\tb\n\"x\t1\ny\t2\n", Options{CSV: true, NoQuotes: true}, "a\tb\n", []string{"\"x\t1\n", "y\t2\n"}, ""},
		"named delimiter":   {"a\nsay \"x\ny\n", Options{CSV: true, Delimiter: ','}, "a\n", []string{"say \"x\n", "y\n"}, ""},
	} {
		got, s, err := cut(c.input, 1, c.o)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		var want []string
		for _, r := range c.records {
			want = append(want, c.header+r)
		}
		notes := strings.Join(s.Notes(), "\n")
		if !slices.Equal(got, want) || !strings.Contains(notes, c.note) || c.note == "" && notes != "" {
			t.Errorf("%s: got %q with notes %q, want %q", name, got, notes, want)
		}
	}
}

func TestStrayQuotesAreText(t *testing.T) {
	for _, delimiter := range usualDelimiters {
		parts := []string{"id,size 1\",note\n", "1,pipe 5\" long,a\n", "2,nail,\"two\nlines\"\n", "3,6\",\"\"\"\n\"\n", "4,nut,d"}
		for i := range parts {
			parts[i] = strings.ReplaceAll(parts[i], ",", string(delimiter))
		}
		got, _, err := cut(strings.Join(parts, ""), 1, asCSV)
		if want := []string{parts[0] + parts[1], parts[0] + parts[2], parts[0] + parts[3], parts[0] + parts[4]}; err != nil || !slices.Equal(got, want) {
			t.Errorf("delimiter %q: %q, %v", delimiter, got, err)
		}
	}
}

// TestGeneratedTables checks that random CSV tables are split at record boundaries. The tables vary
// in their delimiter and line ending, and have stray quotes in unquoted fields, and delimiters and
// line breaks in quoted ones.
func TestGeneratedTables(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		delimiter := rapid.SampledFrom(strings.Split(usualDelimiters, "")).Draw(t, "delimiter")
		end := rapid.SampledFrom([]string{"\n", "\r\n", "\r"}).Draw(t, "line end")
		field := rapid.OneOf(
			rapid.StringMatching(`"([a ,;|\t\r\n\\]|""){0,5}"`),
			rapid.StringMatching(`[a5][a" ,;|\t]{0,4}`).Filter(func(s string) bool { return !strings.Contains(s, delimiter) }),
		)
		header := strings.Join([]string{"a", "b", "c"}, delimiter)
		text, delivered := header+end, end
		if end == "\r" {
			delivered = "\n"
		}
		var want []string
		for _, fields := range rapid.SliceOfN(rapid.SliceOfN(field, 3, 3), 1, 5).Draw(t, "records") {
			record := strings.Join(fields, delimiter)
			text, want = text+record+end, append(want, header+delivered+record+delivered)
		}
		if got, _, err := cut(text, 1, asCSV); err != nil || !slices.Equal(got, want) {
			t.Fatalf("%q is cut into %q, %v", text, got, err)
		}
	})
}

// The refusal of a title names the header's line, and that remedy works.
func TestTitlesAreRefused(t *testing.T) {
	const table = "id,name,size\n1,nail,3\n2,bolt,4\n"
	for _, title := range []string{
		"Report\n", "Report\n\n", "Report,,\n,,\n", "# comment\n", "Report, 2024\n", "Author,Bob\nDate,today\n\n", "Author,Bob,\n",
		"a, b, c, d, e\n", "Sales, north, 2024\n\n", "sep=,\nReport\n", "```csv\n", "Report; draft\n",
	} {
		line := strings.Count(title, "\n") + 1
		_, _, err := cut(title+table, 1, asCSV)
		if err == nil || !strings.Contains(err.Error(), "(\"id,name,size\"), add --header-line "+string(rune('0'+line))) {
			t.Errorf("%q: %v", title, err)
		}
		if got, _, err := cut(title+table, 99, Options{CSV: true, HeaderLine: line}); err != nil || !slices.Equal(got, []string{table}) {
			t.Errorf("%q with the remedy: %q, %v", title, got, err)
		}
	}
}

func TestRefusals(t *testing.T) {
	var archive bytes.Buffer
	if err := tar.NewWriter(&archive).WriteHeader(&tar.Header{Name: "a"}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		input string
		o     Options
		want  string
	}{
		{"\n \n", asCSV, "empty"},
		{"a,b\n", Options{CSV: true, HeaderLine: 2}, "ends after line 1"},
		{"a,b\n1,\"x\ny\"\n2,\"open\n3,z\n", asCSV, "line 4 has a quote that is never closed"},
		{"a,b\n1,\"open\n2,\"x\ny\"\n", asCSV, "line 2 has an unmatched quote"},
		{"a,b\n1,\"say \"hi\" now\nand go\"\n", asCSV, "line 2 has an unmatched quote"},
		{"a,b\n1,\"say \\\"hi\\\"\nand go\"\n", asCSV, "line 2 has an unmatched quote"},
		{"a,b\n1,234567890\n", Options{CSV: true, MaxChunk: 12}, "line 2 exceeds the maximum chunk size"},
		{"\xfd7zXZ\x00\x00", asLines, "xz"},
		{"PK\x03\x04\x14", asCSV, "xlsx"},
		{"PAR1\x15\x04", asCSV, "Parquet"},
		{archive.String(), asLines, "tar"},
		{"\x1f\x8b\x08", asLines, "gzip"},
		{"a\x00\n\x00", asLines, "line 1 has a NUL byte"},
		{strings.Repeat(strings.Repeat("x", 999)+"\n", 5000) + "\x00", asLines, "line 5001 has a NUL byte"},
	} {
		_, _, err := cut(c.input, 1, c.o)
		if _, refused := errors.AsType[Error](err); !refused || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.40q: got %v, want %q", c.input, err, c.want)
		}
	}
}

// Records come out whole wherever the reads end, also between CR and LF.
func TestRecordsSpanReads(t *testing.T) {
	soaktest.SkipShort(t)
	const record = "1,\"x\r\"\"y\"\r\n"
	for pad := range len(record) {
		header := "a,b" + strings.Repeat("b", pad) + "\r"
		body := strings.Repeat(record, 2*sampleBytes/len(record))
		chunks, _, err := cut(header+body, 300_000, asCSV)
		if err != nil {
			t.Fatal(err)
		}
		size := 0
		for _, chunk := range chunks {
			records := chunk[len(header):]
			if size += len(records); strings.ReplaceAll(records, record, "") != "" {
				t.Fatalf("a chunk is %q ... %q", records[:20], records[len(records)-20:])
			}
		}
		if size != len(body) {
			t.Fatalf("%d of %d bytes", size, len(body))
		}
	}
}

// An error names its line, although the plain lines before it are not parsed one by one.
func TestErrorNamesLineAfterPlainLines(t *testing.T) {
	text := strings.Repeat("some text\n", 200_000) + "a\x00b\n"
	if _, _, err := cut(text, 300_000, asLines); err == nil || !strings.Contains(err.Error(), "line 200001 ") {
		t.Fatalf("got %v, want an error for line 200001", err)
	}
}

const compressedText = "a,b\n1,2\n"

func compressed(t testing.TB) map[string][]byte {
	t.Helper()
	var gz bytes.Buffer
	w := gzip.NewWriter(&gz)
	_, writeErr := io.WriteString(w, compressedText)
	zw, zstdErr := zstd.NewWriter(nil)
	bz, hexErr := hex.DecodeString("425a6839314159265359bf87407f00000359000010000430003000200030c00869b28823278bb9229c28485fc3a03f80")
	if err := errors.Join(writeErr, w.Close(), zstdErr, hexErr); err != nil {
		t.Fatal(err)
	}
	return map[string][]byte{"gzip": gz.Bytes(), "zstd": zw.EncodeAll([]byte(compressedText), nil), "bzip2": bz}
}

func decompress(data []byte) (text, format string, err error) {
	r, format, err := Decompress(iotest.OneByteReader(bytes.NewReader(data)))
	if err != nil {
		return "", format, err
	}
	content, err := io.ReadAll(io.LimitReader(r, 1<<20))
	return string(content), format, err
}

func TestDecompress(t *testing.T) {
	for want, member := range compressed(t) {
		two := slices.Concat(member, member)
		if text, format, err := decompress(two); err != nil || format != want || text != compressedText+compressedText {
			t.Errorf("two members of %s: %q, %q, %v", want, text, format, err)
		}
		flipped := bytes.Clone(member)
		flipped[len(member)-5] ^= 0x10
		damaged := [][]byte{flipped, slices.Concat(member, []byte("trailing text\n"))}
		for n := magicBytes; n < len(two); n++ {
			if n != len(member) {
				damaged = append(damaged, two[:n])
			}
		}
		for _, data := range damaged {
			_, _, err := decompress(data)
			if err == nil || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || !strings.Contains(err.Error(), want) {
				t.Errorf("damaged %s %x: %v", want, data, err)
			}
		}
	}
}

func FuzzDecompress(f *testing.F) {
	for _, data := range compressed(f) {
		f.Add(data)
	}
	f.Add([]byte("BZh9 text"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if text, format, err := decompress(data); format == "" && len(data) < 1<<20 && (err != nil || text != string(data)) {
			t.Fatalf("plain input became %q, %v", text, err)
		}
	})
}

// FuzzScanner checks that no byte is lost, and that a table which encoding/csv can read is cut between its records.
func FuzzScanner(f *testing.F) {
	for _, text := range []string{"a,b\n1,\"x\n\"\"y\"\r\n2,3", "sep=;\ra;b\r5\";\"\r\"\r", "Title\n\na,b\n1,2\n", "\ufeffa\n \"b\" c\n"} {
		f.Add(text, uint8(1))
	}
	f.Fuzz(func(t *testing.T, text string, size uint8) {
		for _, o := range []Options{asLines, asCSV, {CSV: true, HeaderLine: 2, NoQuotes: true}} {
			chunks, s, err := cut(text, int(size), o)
			if _, refused := errors.AsType[Error](err); refused {
				continue
			} else if err != nil {
				t.Fatal(err)
			}
			var all strings.Builder
			all.Write(s.Chunk(nil))
			for _, chunk := range chunks {
				all.WriteString(chunk[len(s.Header()):])
			}
			noCR := strings.NewReplacer("\r", "\n").Replace
			dropped, ok := strings.CutSuffix(noCR(text), noCR(all.String()))
			if !ok || len(s.Notes()) == 0 && (strings.Trim(dropped, "\ufeff \n") != "" || !strings.HasSuffix(text, all.String())) {
				t.Fatalf("%+v: the chunks are %q", o, chunks)
			}
		}
		compareWithCSV(t, "a,b\n"+text, int(size))
	})
}

func compareWithCSV(t *testing.T, text string, size int) {
	parse := func(text string) ([][]string, error) {
		r := csv.NewReader(strings.NewReader(text))
		r.FieldsPerRecord = -1
		return r.ReadAll()
	}
	want, err := parse(text)
	if err != nil || refuseBinary([]byte(text)) != nil {
		return
	}
	chunks, _, err := cut(text, size, Options{CSV: true, HeaderLine: 1, Delimiter: ','})
	if err != nil {
		t.Fatalf("a valid table is refused: %v", err)
	}
	got := want[:1:1]
	for _, chunk := range chunks {
		records, err := parse(chunk)
		if err != nil {
			t.Fatalf("chunk %q: %v", chunk, err)
		}
		got = append(got, records[1:]...)
	}
	if !slices.EqualFunc(got, want, slices.Equal) {
		t.Fatalf("the chunks have the records %q, the table has %q", got, want)
	}
}
