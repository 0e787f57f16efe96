package sweep

import (
	"cmp"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func grid(params ...string) *Grid {
	var axes []Axis
	for _, text := range params {
		axes = append(axes, must(ParseParam(text)))
	}
	return must(NewGrid(axes))
}

func valuesOf(axis Axis) string {
	var all []string
	for i := range axis.Len {
		all = append(all, strings.Join(must(axis.Values(i)), "/"))
	}
	return strings.Join(all, "|")
}

// check compares a result with want, or its error with the rest of a want that begins with "error: ".
func check(t *testing.T, input, got string, err error, want string) {
	t.Helper()
	part, fails := strings.CutPrefix(want, "error: ")
	if fails != (err != nil) || fails && !strings.Contains(err.Error(), part) || !fails && got != want {
		t.Errorf("%q: got %q, %v; want %q", input, got, err, want)
	}
}

func TestParseParam(t *testing.T) {
	for text, want := range map[string]string{
		"0.10,1e-3,007,a b,$(x),../y": "0.10|1e-3|007|a b|$(x)|../y",
		`"a,""b""","","1..2"`:         `a,"b"||1..2`,
		"1..3,9,2..-1":                "1|2|3|9|2|1|0|-1",
		"08..11":                      "08|09|10|11",
		"010..012":                    "010|011|012",
		"0..0.3..0.1":                 "0|0.1|0.2|0.3",
		"1..1e1..4":                   "1|5|9",
		"18446744073709551615..18446744073709551616": "18446744073709551615|18446744073709551616",
		"0.1..0.5":           "error: needs a step",
		"0..0.1..1":          "error: exceeds its length",
		"1..5..0":            "error: does not lead",
		"1...5":              "error: not a range",
		"1..1e99":            "error: at most",
		"[1,2]":              "error: write a list",
		"1:5":                "error: write a list",
		"range(0,100)":       "error: write a list",
		"range(100)":         "error: write a list",
		"1\n2\n3":            "error: write a list",
		"1e-05 0.001 -0.1":   "error: write a list",
		"[1,2],[3,4]":        "error: unmatched bracket",
		`"[1,2]",f(x),12:30`: "[1,2]|f(x)|12:30",
		"1,":                 "error: missing",
		"1, 2":               "error: space",
		`"1`:                 "error: quote",
	} {
		axis, err := ParseParam("x=" + text)
		if err != nil {
			axis.Len = 0
		}
		check(t, text, valuesOf(axis), err, want)
	}
}

func FuzzParseParam(f *testing.F) {
	f.Add(`1..9..0.5,"a""",b`)
	f.Fuzz(func(t *testing.T, text string) {
		if axis, err := ParseParam("x=" + text); err == nil {
			must(axis.Values(axis.Len - 1))
		}
		if got := valuesOf(must(ParseParam("x=" + Quote(text)))); got != text {
			t.Errorf("got %q", got)
		}
	})
}

func TestTemplateVectors(t *testing.T) {
	var vectors []struct{ Template, Text string }
	if err := json.Unmarshal(must(os.ReadFile("testdata/templates.json")), &vectors); err != nil {
		t.Fatal(err)
	}
	for _, v := range vectors {
		parsed, err := ParseTemplate(v.Template, []string{"rate", "T (K)"})
		check(t, v.Template, parsed.Fill([]string{"0.10", "{rate}"}), err, cmp.Or(v.Text, "error: unknown placeholder"))
	}
}

func FuzzTemplate(f *testing.F) {
	f.Add(`{"a": {x}} {{x}}`)
	f.Fuzz(func(t *testing.T, text string) {
		parsed, err := ParseTemplate(text, []string{"x"})
		got := parsed.Fill([]string{"{x}"})
		if err == nil && (len(got) != parsed.size([]string{"{x}"}) || !strings.Contains(text, "{{") && got != text) {
			t.Errorf("got %q", got)
		}
	})
}

func readTable(text, decimal string) (string, error) {
	rows, err := dataset.OpenRows("-", strings.NewReader(text), []string{"a"})
	if err != nil {
		return "", err
	}
	defer rows.Close()
	store := must(NewStore(""))
	defer store.Close()
	axis, err := TableAxis(rows, decimal, nil, store)
	return strings.Join(axis.Names, "/") + ": " + valuesOf(axis), err
}

func TestTableAxis(t *testing.T) {
	for text, want := range map[string]string{
		"\ufeffa;b\r\n0.10;\"x;y\"\r\n;\r\n007;NA\r\n": "a/b: 0.10/x;y|007/NA",
		"Cases\n\na,b\nx,y\nsum,z\n":                   "a/b: x/y|sum/z",
		"a , b\n1 , x y\n":                             "a/b: 1/x y",
		"a, b\n\" x,\"\" \", y \ny , \" z\"\n":         `a/b:  x," /y|y/ z`,
		"Cases\n\na\nx\ny\n":                           "a: x|y",
		"Cases\na\n1\n2\n":                             "a: 1|2",
		"# a b\n1 2\n3 4\n":                            "a/b: 1/2|3/4",
		",a\n0,x\n":                                    "column1/a: 0/x",
		"a\nx y\nz;w\n":                                "a: x y|z;w",
		"a;b\n0,5;1\n":                                 "error: decimal comma",
		"a,b\n1,2\n3\n":                                "error: line 3 has 1 value",
		"a,b\n1,2\nTotal,2\n":                          "error: totals",
		"a,b\n1,2\na,b\n3,4\n":                         "error: repeats the header",
		"1,2\n3,4\n":                                   "error: names of its columns",
		"a,b\n":                                        "error: no rows",
	} {
		got, err := readTable(text, "")
		check(t, text, got, err, want)
	}
	got, err := readTable("a\n0,5\n2\n", "comma")
	check(t, "decimal commas", got, err, "a: 0.5|2")
	got, err = readTable("a;b\n1.000;0,5\n", "comma")
	check(t, "grouped digits", got, err, "error: thousands")
}

func FuzzTableAxis(f *testing.F) {
	f.Add("title\na,b\n1,\"x\"\n")
	f.Fuzz(func(t *testing.T, text string) {
		_, err := readTable(text, "")
		if _, refused := errors.AsType[*dataset.InputError](err); err != nil && !refused {
			t.Error(err)
		}
	})
}

func TestChunkDependsOnlyOnValues(t *testing.T) {
	chunk := func(task int, params ...string) string {
		return string(must(must(NewPlan(t.Context(), grid(params...), Command{Stat: os.Stat, Args: []string{"{r}"}}, 1000)).Chunk(task)))
	}
	const want = "SHARDY_PARAM_r=b\x00SHARDY_PARAM_s=1\x00=ab\x00\x00"
	if a, b := chunk(2, "r=a,b", "s=1..2"), chunk(5, "s=0..2", "r=c,a,b"); a != want || b != want {
		t.Errorf("got %q and %q", a, b)
	}
}

func TestDoubtfulValuesGetANote(t *testing.T) {
	for values, want := range map[string]string{"3,#3.5": "misread", `"1,200.5"`: "misread", "1..3,2": "repeated", "a,b": ""} {
		notes := strings.Join(must(NewPlan(t.Context(), grid("r="+values), Command{Stat: os.Stat, Args: []string{"{r}"}}, 1000)).Notes, "")
		if !strings.Contains(notes, want) || want == "" && notes != "" {
			t.Errorf("%s: got %q", values, notes)
		}
	}
}
