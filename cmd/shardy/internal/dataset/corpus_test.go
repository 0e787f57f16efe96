package dataset

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// readCorpus returns each text of a file with its description, as the samples yield them one by one.
func readCorpus(t testing.TB, name, content string, o TableOptions) (string, error) {
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := OpenCorpus(path, nil, o)
	if err != nil {
		return "", err
	}
	defer c.Close()
	var scanned []string
	if err := c.Scan(func(text string) error { scanned = append(scanned, text); return nil }); err != nil {
		return "", err
	}
	s := c.Samples(func(to []byte, _ int, text string) ([]byte, error) { return append(to, text...), nil })
	var all strings.Builder
	for i := range s.Count {
		text, err := s.Read(i, 1)
		if err != nil || string(text) != scanned[i] {
			t.Errorf("text %d is %q (%v), but was scanned as %q", i, text, err, scanned[i])
		}
		fmt.Fprintf(&all, "%s: %q; ", s.Describe(i), text)
	}
	return all.String() + strings.Join(c.Notes, "; "), nil
}

var corpusCases = []struct {
	name, content string
	options       TableOptions
	want          string // a part of the texts or of the error
}{
	{"a.txt", "\ufeffa, b\r\n\r\n c", TableOptions{}, `sample 1 (line 1): "a, b"; sample 2 (line 2): ""; sample 3 (line 3): " c"; `},
	{"a.txt", "\xff\xfe\xe9\x00\n\x00b\x00", TableOptions{}, `"é"; sample 2 (line 2): "b"`},
	{"a.txt", strings.Repeat("a\r\n", 40) + "b\n", TableOptions{}, `sample 41 (line 41): "b"`},
	{"a.txt", "a\x00\n\x00b\x00", TableOptions{}, "is not text in UTF-8"},
	{"a.txt", "a\n\xff\n", TableOptions{}, "line 2 is not valid UTF-8"},
	{"a.txt", "a\rb\rc", TableOptions{}, "end in carriage returns"},
	{"a.txt", "", TableOptions{}, "has no texts"},
	{"a.csv", "id;text\n" + strings.Repeat("1;\"a\nb\"\n", 20) + "x; c\n", TableOptions{IDColumn: "id"}, `sample "x" (line 42): " c"`},
	{"a.csv", "text\na; b\nc; d\n", TableOptions{Columns: []string{"text"}}, `sample 2 (line 3): "c; d"`},
	{"a.tsv", "1\ta\n2\t\n", TableOptions{Columns: []string{"2"}, Header: "no"}, `"a"; sample 2 (line 2): ""`},
	{"a.tsv", "text\na, b\n", TableOptions{Header: "yes"}, `sample 1 (line 2): "a, b"`},
	{"a.tsv", "id\ttext\n1\t\"a\n\"\"b\"\n", TableOptions{IDColumn: "id"}, `(line 2): "a\n\"b"`},
	{"a.tsv", "id\ttext\n1\t\"a\"\n\n" + strings.Repeat("2\t5\" tall\r\n", 20), TableOptions{IDColumn: "id"}, `(line 2): "\"a\""; sample "2" (line 4): "5\" tall"`},
	{"a.tsv", "id\ttext\n1\t\"a\nb\"c\n", TableOptions{IDColumn: "id"}, "line 3 has 1 cells"},
	{"a.txt", `{"text":"a"}`, TableOptions{}, "begins with a JSON object"},
	{"a.csv", "id,text\n1,a\n", TableOptions{}, "name the column of texts with --columns"},
	{"a.csv", "id,text\n1,a\n2,a,b\n", TableOptions{Columns: []string{"text"}}, "line 3 has 3 cells"},
	{"a.csv", "text\na\n\nb\n", TableOptions{Header: "yes"}, "line 3 is blank"},
	{"a.jsonl", `{"n":9007199254740993,"text":"a\nb"}` + "\n\n" + `{"n":"7","text":""}`, TableOptions{IDColumn: "n"}, `"9007199254740993" (line 1): "a\nb"; sample "7" (line 3): ""`},
	{"a.jsonl", `{"body":"a","text":null}`, TableOptions{}, `line 1 has no string in a field "text"`},
	{"a.json", `["a"]`, TableOptions{}, "line 1 is not a JSON object"},
}

func TestCorpus(t *testing.T) {
	for _, c := range corpusCases {
		got, err := readCorpus(t, c.name, c.content, c.options)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q with %+v:\n got %s\nwant %s", c.content, c.options, got, c.want)
		}
	}
}

// FuzzCorpus checks that reading a text from the index gives what the scan saw.
func FuzzCorpus(f *testing.F) {
	for _, c := range corpusCases {
		f.Add(c.content)
	}
	f.Fuzz(func(t *testing.T, content string) {
		_, _ = readCorpus(t, "a.txt", content, TableOptions{})
		_, _ = readCorpus(t, "a.csv", content, TableOptions{Columns: []string{"1"}, Header: "no"})
		_, _ = readCorpus(t, "a.tsv", content, TableOptions{Columns: []string{"1"}, Header: "yes"})
		_, _ = readCorpus(t, "a.jsonl", content, TableOptions{})
	})
}
