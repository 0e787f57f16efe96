package dataset

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// readCorpus returns each text of a file with its description, as the samples yield them one by one.
func readCorpus(t testing.TB, name, content string, o TableOptions) (string, error) {
	return readBrokenCorpus(t, name, content, o, 0)
}

// readBrokenCorpus is readCorpus with --max-failures. The tokenizer refuses the text "refused".
func readBrokenCorpus(t testing.TB, name, content string, o TableOptions, maxFailures int) (string, error) {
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
	err = c.Scan(t.Context(), maxFailures, func(texts []string) error {
		if texts[0] == "refused" {
			return errors.New("no tokens")
		}
		scanned = append(scanned, strings.Join(texts, "+"))
		return nil
	})
	if err != nil {
		return "", err
	}
	s := c.Samples(func(to []byte, _ int, texts []string) ([]byte, error) {
		return append(to, strings.Join(texts, "+")...), nil
	})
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
	{"a.tsv", "id\ttext\n1\t\"a\nb\"c\n", TableOptions{IDColumn: "id"}, "line 3 has 1 value"},
	{"a.txt", `{"text":"a"}`, TableOptions{}, "begins with a JSON object"},
	{"a.csv", "id,text\n1,a\n", TableOptions{}, "name the column of texts with --columns"},
	{"a.csv", "id,text\n1,a\n2,a,b\n", TableOptions{Columns: []string{"text"}}, "line 3 has 3 values"},
	{"a.csv", "text\na\n\nb\n", TableOptions{Header: "yes"}, "line 3 is blank"},
	{"a.jsonl", `{"n":9007199254740993,"text":"a\nb"}` + "\n\n" + `{"n":"7","text":""}`, TableOptions{IDColumn: "n"}, `"9007199254740993" (line 1): "a\nb"; sample "7" (line 3): ""`},
	{"a.jsonl", `{"body":"a","text":null}`, TableOptions{}, `line 1 has no string in a field "text"`},
	{"a.json", `["a"]`, TableOptions{}, "line 1 is not a JSON object"},
	{"a.json", `{"a":` + strings.Repeat("[", 10_001) + strings.Repeat("]", 10_001) + "}", TableOptions{}, "too deeply"},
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

func TestTablesOfTextsAreReadLikeOtherTables(t *testing.T) {
	for _, content := range []string{
		"Export of May\n\nid,query,body\n7,a,café\n",
		"Export of May;;\n;;\nid;query;body\n7;a;café\n",
		"# written by a script\nid,query,body\n7,a,café\n",
		"id,query,body\n7,a,café,\n",
		"id,query,body,\r7,a,café\r",
		"id,query,body\n,,\n7,a,café\n,,\n",
		"id,query,body\n7,a,caf\xe9\n",
		"ID, Body, Query\n7, \"café\", a\n",
	} {
		got, err := readCorpus(t, "a.csv", content, TableOptions{Columns: []string{"query", "body"}, IDColumn: "id"})
		if err != nil || !strings.Contains(got, `: "a+café"`) || strings.Count(got, "sample ") != 1 {
			t.Errorf("%q: got %s, %v", content, got, err)
		}
	}
	got, err := readCorpus(t, "a.csv", "# Heading\nb\n", TableOptions{Header: "no"})
	if !strings.HasPrefix(got, `sample 1 (line 1): "# Heading"`) {
		t.Errorf("a text in Markdown: got %s, %v", got, err)
	}
}

func TestTooManyCellsDoNotDisableQuotes(t *testing.T) {
	soaktest.SkipShort(t)
	content := "id\tbody\n" + strings.Repeat("1\t\"a\"\n", 200)
	// Without the rules for quotes, this row would be many short ones.
	row := strings.Repeat("\"a\nb\"\t", spareCells+100)
	got, err := readCorpus(t, "a.tsv", content+"2\t"+row+"c\n", TableOptions{Columns: []string{"body"}})
	if !errors.Is(err, errManyCells) {
		t.Errorf("got %.100s, %v", got, err)
	}
}

func TestBrokenTextsAreSkipped(t *testing.T) {
	soaktest.SkipShort(t)
	long := strings.Repeat("x", maxTextBytes+10_000)
	for name, content := range map[string]string{
		"a.txt":   "\xff\n" + strings.Repeat("é\n", 16) + long + "\nrefused\nlast",
		"a.csv":   "text\na,b\n" + strings.Repeat("é\n", 16) + "\xff\n" + long + "\nlast",
		"a.jsonl": "{\n" + strings.Repeat(`{"text":"é"}`+"\n", 16) + "{}\n\xff\n" + `{"text":"last"}`,
	} {
		var o TableOptions
		if name == "a.csv" {
			o.Header = "yes"
		}
		got, err := readBrokenCorpus(t, name, content, o, 3)
		if !regexp.MustCompile(`^sample 2 .* sample 17 [^;]*; sample 20 [^;]*"last"`).MatchString(got) {
			t.Errorf("%s: got %.900s, %v", name, got, err)
		}
		_, err = readBrokenCorpus(t, name, content, o, 2)
		if err == nil || !strings.Contains(err.Error(), "than --max-failures 2 allows") {
			t.Errorf("%s: got %v", name, err)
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
		for _, name := range []string{"a.csv", "a.tsv", "a.jsonl"} {
			_, _ = readBrokenCorpus(t, name, content, TableOptions{Columns: []string{"id", "text"}}, 5)
		}
	})
}
