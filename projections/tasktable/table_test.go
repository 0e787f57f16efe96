package tasktable

import (
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// tasksOf returns tasks with the values of one parameter.
func tasksOf(values ...string) Tasks {
	return Tasks{Names: []string{"n"}, Len: len(values), Values: func(i int) ([]string, error) { return values[i : i+1], nil }}
}

func write(format Format, parse string, outputs ...string) string {
	var numbers []string
	for i := range outputs {
		numbers = append(numbers, fmt.Sprint(i+1))
	}
	return writeTable(Table{Tasks: tasksOf(numbers...), Format: format, Parser: must(NewParser(parse))}, outputs...)
}

// writeTable leaves the tasks without an output unfinished.
func writeTable(table Table, outputs ...string) string {
	var out strings.Builder
	must(table.Write(&out, func(task int) (Outcome, error) {
		if task >= len(outputs) {
			return Outcome{Unfinished: true}, nil
		}
		if outputs[task] == "fail" {
			return Outcome{Failure: "exit status 1"}, nil
		}
		return Outcome{Stdout: outputs[task]}, nil
	}))
	return out.String()
}

func TestTable(t *testing.T) {
	for got, want := range map[string]string{
		write(CSV, "", "-1.5e3\n", "=1+1", "fail", "", "a\nb\n", "\xff\n"): "n,status,output\n" +
			"1,ok,-1.5e3\n2,ok,'=1+1\n3,failed: exit status 1,\n4,ok,\n5,ok,\"a\nb\"\n6,ok,\"data:;base64,/wo=\"\n",
		write(CSV, "json", `{"n": 1.10, "@x": NaN}`, `{"y": "+a nan"} {"y": [ 1 ]}`): "n,status,output.n,'@x,y\n" +
			"1,ok,1.10,NaN,\n2,ok,,,'+a nan\n2,ok,,,[1]\n",
		write(CSV, "", "1;-2;=F(x)"):                  "n,status,output\n1,ok,1;-2;'=F(x)\n",
		write(TSV, "csv", "a,b\n", "b;a\n1;-2\n", ""): "n\tstatus\tb\ta\n1\tok\t\t\n2\tok\t1\t-2\n3\tok\t\t\n",
		write(CSV, "csv=a,b", " 1  2\n", "3\n"):       "n,status,a,b,output\n1,ok,1,2,\n2,unparsed: row 1 has 1 value instead of 2,,,3\n",
		write(JSONLines, "csv=a,b", "-1,=x\n", "fail"): `{"n":1,"status":"ok","a":-1,"b":"=x"}` + "\n" +
			`{"n":2,"status":"failed: exit status 1","a":null,"b":null}` + "\n",
	} {
		if got != want {
			t.Errorf("got\n%swant\n%s", got, want)
		}
	}
	for _, output := range []string{"1,2\n3,4\n", "diverged\n", "x y\n1 2\n", "1 2\nx\n", "# a, b\nt,y\n3,4\n"} {
		if got := write(CSV, "csv", output); !strings.Contains(got, "unparsed") {
			t.Errorf("%q was taken for a header: %s", output, got)
		}
	}
}

func FuzzTable(f *testing.F) {
	f.Add(`{"=a": "=b", "c": [NaN]}`, "=a,b\n=1,-2\n")
	f.Fuzz(func(t *testing.T, a, b string) {
		for _, parse := range []string{"", "json", "csv", "csv=a,b"} {
			rows := must(csv.NewReader(strings.NewReader(write(CSV, parse, a, b))).ReadAll())
			isFormula := func(cell string) bool { return strings.IndexAny(cell, "=@") == 0 }
			if rows[1][0] != "1" || rows[len(rows)-1][0] != "2" || slices.ContainsFunc(slices.Concat(rows...), isFormula) {
				t.Errorf("got %q", rows)
			}
			for line := range strings.Lines(write(JSONLines, parse, a, b)) {
				if !json.Valid([]byte(line)) {
					t.Errorf("got %q", line)
				}
			}
		}
	})
}

func TestLabelledValuesAreNoHeader(t *testing.T) {
	for _, output := range []string{"mean=1.5\nsd=2\n", "mean: 1.5\ndone\n", "a=1,b=x\na=2,b=y\n", "mean 1.5\nsd 2\n", "mean=1.5\n3\n"} {
		if got := write(CSV, "csv", output); !strings.Contains(got, "unparsed") {
			t.Errorf("%q was taken for a header: %s", output, got)
		}
	}
	for _, output := range []string{"k=1,k=2\n3,4\n", "day 1\n5\n", "setting\nk=1\n"} {
		if got := write(CSV, "csv", output); strings.Contains(got, "unparsed") {
			t.Errorf("%q was refused: %s", output, got)
		}
	}
}

func TestJSONLinesKeepsParametersAsTyped(t *testing.T) {
	value := regexp.MustCompile(`\{"n":([^,]*),.*\n`)
	for values, want := range map[string]string{
		"12E3 5":               `"12E3" "5" `,
		"1.1 1.10":             `"1.1" "1.10" `,
		"1 1.0":                `"1" "1.0" `,
		"7 x":                  `"7" "x" `,
		"18446744073709551615": `"18446744073709551615" `,
		"0.5 1.0":              `0.5 1.0 `,
		"-3 0.25 1e-05":        `-3 0.25 1e-05 `,
	} {
		table := Table{Tasks: tasksOf(strings.Fields(values)...), Format: JSONLines}
		if got := value.ReplaceAllString(writeTable(table), "$1 "); got != want {
			t.Errorf("%s: got %s", values, got)
		}
	}
}

func TestTableOptions(t *testing.T) {
	header := must(NewParser("csv"))
	for got, want := range map[string]string{
		write(JSONLines, "csv=id,x", "12E3,1.50\n", "4F1,nan\n"): `{"n":1,"status":"ok","id":"12E3","x":1.50}` + "\n" +
			`{"n":2,"status":"ok","id":"4F1","x":"nan"}` + "\n",
		writeTable(Table{Tasks: tasksOf("-O2", "+"), PlainCells: true}, "-1 2.5"): "n,status,output\n-O2,ok,-1 2.5\n+,unfinished,\n",
		writeTable(Table{Tasks: tasksOf("1.10"), Format: JSONLines, Parser: header, FirstRules: true}, "a=1\nb=2\n"): `{"n":1.10,` +
			`"status":"ok","a=1":"b=2"}` + "\n",
	} {
		if got != want {
			t.Errorf("got\n%swant\n%s", got, want)
		}
	}
}

func TestDescriptionSurvivesItsDivisionIntoParts(t *testing.T) {
	long := strings.Repeat("x", MaxPartBytes/2)
	want := []string{long, "", "\xff", long + "y", "last"}
	var got []string
	store := func(part []byte, tasks int) error {
		rows := new(eventv1.TableRows)
		if err := proto.Unmarshal(part, rows); err != nil || len(part) > MaxPartBytes || rows.KeepStderr != (tasks == 0) {
			t.Errorf("a part of %d bytes is invalid: %v", len(part), err)
		}
		for n := range tasks {
			got = append(got, must(Table{Tasks: tasksOf()}.StoredValues(rows, n))...)
		}
		return nil
	}
	layout := &eventv1.TableRows{KeepStderr: true}
	if err := Encode(layout, tasksOf(want...), store); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %.10q, %v", got, err)
	}
	if err := Encode(layout, tasksOf(long+long), store); !errors.Is(err, ErrTooLarge) {
		t.Errorf("got %v", err)
	}
}

func TestStoredValuesDoNotDependOnTheLayout(t *testing.T) {
	copies := map[string]bool{}
	for _, parse := range []string{"", "csv"} {
		err := Encode(&eventv1.TableRows{Parse: parse}, tasksOf("private"), func(part []byte, _ int) error {
			if strings.Contains(string(part), "private") {
				copies[string(part)] = true
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if len(copies) != 1 {
		t.Errorf("%d different blobs have the value", len(copies))
	}
}
