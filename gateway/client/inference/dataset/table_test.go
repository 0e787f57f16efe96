package dataset

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

// testPort returns a port with a batch axis of 1.
func testPort(name string, kind onnx.Type, width int, texts ...string) plan.Port {
	return plan.Port{Name: name, Type: kind, Encoding: plan.EncodingOf(kind), Dims: []int{1, width}, Strings: texts}
}

func floatPorts(width int) []plan.Port { return []plan.Port{testPort("x", onnx.Float32, width)} }

func openBytes(t testing.TB, file string, o TableOptions) (*Input, error) {
	in, err := Open("-", strings.NewReader(file), o)
	if err == nil {
		t.Cleanup(func() {
			if err := in.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	return in, err
}

func readBytes(t testing.TB, file string, ports []plan.Port, o TableOptions) (*Samples, error) {
	in, err := openBytes(t, file, o)
	if err != nil {
		return nil, err
	}
	return (&Reader{Inputs: ports}).Read(in)
}

// formatSamples returns the values that workers receive, as in "1 2|3 4". A string is its index, and
// an id precedes its sample.
func formatSamples(t testing.TB, s *Samples, ports []plan.Port) string {
	t.Helper()
	var rows []string
	for i := range s.Count {
		data, err := s.Read(i, 1)
		if err != nil {
			t.Fatal(err)
		}
		var cells []string
		if s.idColumn != "" {
			cells = append(cells, s.idColumn+"="+s.Name(i))
		}
		for _, p := range ports {
			if p.Type == onnx.String {
				p.Type = onnx.Int64
			}
			tensor := Tensor{Port: p, Data: data[:p.Bytes()]}
			for j := range tensor.Len() {
				cells = append(cells, tensor.Text(j))
			}
			data = data[p.Bytes():]
		}
		if len(data) > 0 {
			t.Fatalf("sample %d has %d bytes too many", i, len(data))
		}
		rows = append(rows, strings.Join(cells, " "))
	}
	return strings.Join(rows, "|")
}

type readCase struct {
	file    string
	ports   []plan.Port
	options TableOptions
	want    string // the result of formatSamples; empty if the file is refused
	message string // part of the error, or of a note
}

func checkReads(t *testing.T, cases []readCase) {
	t.Helper()
	for _, c := range cases {
		var got, said string
		s, err := readBytes(t, c.file, c.ports, c.options)
		if err == nil {
			got, said = formatSamples(t, s, c.ports), strings.Join(s.Notes, "\n")
		} else if _, ok := errors.AsType[*InputError](err); ok {
			said = err.Error()
		}
		if got != c.want || !strings.Contains(said, c.message) {
			t.Errorf("%q with %+v:\n got %q, %q (%v)\nwant %q, %q", c.file, c.options, got, said, err, c.want, c.message)
		}
	}
}

func TestTableDialects(t *testing.T) {
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	fmt.Fprint(z, "a,b\n1,2.5\n3,-4\n")
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{
		"1,2.5\n3,-4", "a,b\r1,2.5\r3,-4\r", "a,b\r\r\n1,2.5\r\r\n3,-4\r\r\n", "\ufeffa;b\r\n1;2,5\r\n3;-4", "1;2,5\n3;-4\n",
		"a\tb\n1\t2.5\n3\t-4\n", "a|b\n1|2.5\n3|-4\n", "sep=;\na;b\n1;2.5\n3;−4\n", "\"a\", \"b\"\n\"1\", \"2.5\"\n3 , -4\n",
		"a,b,\n1,2.5,\n3,-4,\n", "a,b\n1,2.5,\n3,-4,\n", "1,2.5,\n3,-4,\n", "a,b\n\n1,2.5\n  \n3,-4\n,\n,\n\n",
		"Report\n\na,b\n1,2.5\n3,-4\n", "Report,\n,\na,b\n1,2.5\n3,-4\n", "# seed 42\na,b\n1,2.5\n3,-4\n", "\"a\nb\",c\n1,2.5\n3,-4\n",
		"# a b\n1.0e+00 2.5e+00\n3.0e+00  -4.0e+00\n", "# a,b\n1,2.5\n3,-4\n", "a b\n1 2.5\n3 -4\n", "1 2.5\n3 -4",
		",a,b\n0,1,2.5\n1,3,-4\n", ",0,1\n0,1,2.5\n1,3,-4\n", "a,b\nTrue,2.5\n3,-4\n", "a,b\n1,\"2,5\"\n3,-4\n", "\xe4,b\n1,2.5\n3,-4\n",
		"\xff\xfe" + strings.Join(strings.Split("a\tb\n1\t2.5\n3\t-4\n", ""), "\x00") + "\x00", packed.String(),
	} {
		checkReads(t, []readCase{{file: file, ports: floatPorts(2), want: "1 2.5|3 -4"}})
	}
}

func TestTableFirstRow(t *testing.T) {
	one, two := floatPorts(1), floatPorts(2)
	const ambiguous = "may be a header or a sample: set --header"
	checkReads(t, []readCase{
		{file: "NA,2\n3,4\n", ports: two, want: "NaN 2|3 4", message: "1 missing value as NaN; the first is on line 1, column 1"},
		{file: "NA\n3\n", ports: one, want: "NaN|3"},
		{file: "0,1\n3,4\n", ports: two, message: ambiguous},
		{file: "0\n3\n", ports: one, message: ambiguous},
		{file: "0,1\n3,4\n", ports: two, options: TableOptions{Header: "yes"}, want: "3 4"},
		{file: "0,1\n3,4\n", ports: two, options: TableOptions{Header: "no"}, want: "0 1|3 4"},
		{file: "id,0,1\nA,3,4\n", ports: two, options: TableOptions{IDColumn: "1"}, message: ambiguous},
		{file: "id,0,1\nA,3,4\n", ports: two, options: TableOptions{IDColumn: "id"}, want: "id=A 3 4"},
		{file: "2019,2020,2021\n3,4,7\n", ports: floatPorts(3), want: "2019 2020 2021|3 4 7", message: "set --header yes if"},
		{file: "1,2o\n3,4\n", ports: two, message: ambiguous},
		{file: "5%\n3\n", ports: one, message: ambiguous},
		{file: "red\nblue\n", ports: []plan.Port{testPort("x", onnx.String, 1)}, message: ambiguous},
		{file: "A,\nB,2\n", ports: one, options: TableOptions{IDColumn: "1"}, message: ambiguous},
		{file: "Title\n1,2.5\n3,4\n", ports: two, message: "line 2 has 2 values"},
		{file: "a,b\n", ports: two, message: "no rows below its header"},
		{file: "a,b\nm,kg\n1,2\n", ports: two, message: `line 2, column "a": "m" is not a number`},
		{file: "1\n", ports: one, options: TableOptions{Header: "maybe"}, message: "want yes or no"},
	})
}

func TestTableRows(t *testing.T) {
	one, two := floatPorts(1), floatPorts(2)
	checkReads(t, []readCase{
		{file: "a\tb\n\t2\nn/a\t#N/A\n", ports: two, want: "NaN 2|NaN NaN", message: "3 missing values"},
		{file: "1,\n3,\n", ports: two, want: "1 NaN|3 NaN", message: "2 missing values"},
		{file: "x\n1\n\"\"\n3\n\n", ports: one, want: "1|NaN|3"},
		{file: "x\n1\n\n3\n", ports: one, message: "line 3 is blank"},
		{file: "x\n \n3\n", ports: one, message: "line 2 is blank"},
		{file: "a,b\n,\n1,2\n", ports: two, message: "line 2 has only delimiters"},
		{file: "id,x\nA,1\n,\nB,2\n", ports: one, want: "1|2", message: "skipping 1 row without any value; the first is line 3"},
		{file: "a,b\n1,2\n3\n", ports: two, message: `line 3 has 1 value ("3"), but line 1 has 2`},
		{file: "a,b\n1,2\n1,200,\n", ports: two, message: "line 3 has 3 values"},
		{file: "x,y\n1,\"a\nb\"\nq,c\n", ports: one, message: "line 4, column"},
		{file: "a,b\n1,2\n\"3,4\n5,6\n", ports: two, message: "line 3 has a misplaced or unclosed quote"},
		{file: "id,x\nA,1\nB,2\nTotal,3\n", ports: one, message: "may hold totals"},
		{file: "x,y\n1,ä\n2,\xe4\n", ports: one, message: "line 3 is not valid UTF-8"},
		{file: "\xd0\xcf\x11\xe0", ports: one, message: "is a spreadsheet"},
	})
}

func TestTableDecimalMark(t *testing.T) {
	one, two := floatPorts(1), floatPorts(2)
	checkReads(t, []readCase{
		{file: "1,200\t2.5\n", ports: two, message: `"2.5" on line 1 has a point, but "1,200" on line 1 has a comma`},
		{file: "1,200\t2.5\n", ports: two, options: TableOptions{Decimal: "point"}, want: "1200 2.5"},
		{file: "1,200\t2.5\n", ports: two, options: TableOptions{Decimal: "comma"}, message: "not a number with --decimal comma"},
		{file: "1,200;2\n", ports: two, message: "set --decimal"},
		{file: "1.200;2\n", ports: two, message: "set --decimal"},
		{file: "1.200,2\n", ports: two, want: "1.2 2"},
		{file: "1,200;2\n3;0,500\n", ports: two, want: "1.2 2|3 0.5"},
		{file: "1.234,5;2\n", ports: two, message: "has a thousands separator"},
		{file: "1.234,5;1\u00a0000\n", ports: two, options: TableOptions{Decimal: "comma"}, want: "1234.5 1000"},
		{file: "x\n1,5\n2\n", ports: one, want: "1.5|2"},
	})
}

func TestTableColumns(t *testing.T) {
	named := []plan.Port{testPort("age", onnx.Float32, 1), testPort("fare__usd_", onnx.Float32, 1)}
	columns := func(list string) TableOptions { return TableOptions{Columns: strings.Split(list, ",")} }
	two := floatPorts(2)
	const iris = "id,a,b,species\nA17,1,2,setosa\n"
	checkReads(t, []readCase{
		{file: "id,Fare (USD),AGE \n7,200,30\n", ports: named, want: "30 200", message: `match no input: "id"`},
		{file: "fare__usd_,age\n200,30\n", ports: named, options: TableOptions{IDColumn: "age"}, want: "age=30 30 200"},
		{file: "fare__usd_,age\n200,30\n", ports: named, options: columns("fare__usd_,age"), want: "30 200"},
		{file: "price,age\n200,30\n", ports: named, message: `no column is named after "fare__usd_"`},
		{file: "price,age\n200,30\n", ports: named, options: columns("age,price"), want: "30 200"},
		{file: "price,age\n200,30\n", ports: named, options: columns("price,age"), message: `would give column "age" to input "fare__usd_"`},
		{file: "age,age,fare__usd_\n1,2,3\n", ports: named, message: `all match input "age"`},
		{file: "30,200\n", ports: named, want: "30 200", message: "there is no header"},
		{file: "sample,x_1,x_0\n1,5,6\n", ports: two, want: "6 5"},
		{file: ",a\n0,1\n", ports: two, message: "the table has 1 column"},
		{file: iris, ports: two, message: "select them with --columns, or set one aside with --id-column"},
		{file: iris, ports: two, options: TableOptions{Columns: []string{"b", "a"}, IDColumn: "id"}, want: "id=A17 2 1"},
		{file: iris, ports: two, options: columns("2-3"), want: "1 2"},
		{file: iris, ports: two, options: columns("a,c"), message: `there is no column "c"`},
		{file: iris, ports: two, options: columns("a,2"), message: "selected twice"},
		{file: iris, ports: two, options: columns("4-5"), message: "want positions from 1 to 4"},
		{file: iris, ports: two, options: columns("a"), message: "--columns selects 1 column, but the network expects 2"},
		{file: "A,5,6\nB,7,8\n", ports: two, options: TableOptions{IDColumn: "1"}, want: "sample=A 5 6|sample=B 7 8"},
	})
}

func TestTableTypes(t *testing.T) {
	for _, c := range []struct {
		kind                onnx.Type
		cell, want, message string
	}{
		{onnx.Int64, "9007199254740993", "9007199254740993", ""},
		{onnx.Int64, "9.007199254740993e15", "9007199254740993", ""},
		{onnx.Int64, "-12.0", "-12", ""},
		{onnx.Int64, "9223372036854775808", "", "is out of range"},
		{onnx.Int64, "3.5", "", `line 2, column "x": "3.5" is not an integer`},
		{onnx.Int64, "1.00000000000000000001", "", "is not an integer"},
		{onnx.Int64, "inf", "", "is out of range"},
		{onnx.Int64, "NA", "", "is a missing value"},
		{onnx.Uint64, "18446744073709551615", "18446744073709551615", ""},
		{onnx.Uint8, "300", "", "(0 to 255)"},
		{onnx.Bool, "FALSE", "0", ""},
		{onnx.Bool, "2", "", "is out of range"},
		{onnx.Float64, "1700000050.1", "1.7000000501e+09", ""},
		{onnx.Float64, "1e400", "", "is too large"},
		{onnx.Float32, "1e39", "", "is too large"},
		{onnx.Float32, "-inf", "-Inf", ""},
		{onnx.Float32, "0x1p2", "", "is not a number"},
		{onnx.Float16, "0.1", "0.099975586", ""},
		{onnx.Float16, "2049.0000001", "2050", ""},
		{onnx.Float16, "65520", "", "is too large"},
		{onnx.String, "Ko\u0308ln ", "1", ""},
		{onnx.String, "NA", "2", ""},
		{onnx.String, `""`, "3", ""},
		{onnx.String, "Private", "0", ""},
		{onnx.String, "Oslo", "-1", `does not know the text in 1 cell; the first is "Oslo" on line 2`},
	} {
		ports := []plan.Port{testPort("x", c.kind, 1, " Private", "Köln", "NA", "nan")}
		checkReads(t, []readCase{{file: "x\n" + c.cell + "\n", ports: ports, want: c.want, message: c.message}})
	}
}

// Ids and lines are found in any order, across the entries of the index.
func TestTableOrigins(t *testing.T) {
	var file strings.Builder
	file.WriteString("id,remark,x\r")
	const rows = 12_000
	for i := range rows {
		fmt.Fprintf(&file, "id%d,\"two\nlines\",%d\r\r,,\r", i, i)
	}
	s, err := readBytes(t, file.String(), floatPorts(1), TableOptions{IDColumn: "id"})
	if err != nil {
		t.Fatal(err)
	}
	for _, i := range []int{rows - 1, 0, 7_777, 7_778, 3_000} {
		if got, want := s.Describe(i), fmt.Sprintf(`sample "id%d" (line %d)`, i, 2+4*i); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		if data, err := s.Read(i, 1); err != nil || string(data) != littleEndian(float32(i)) {
			t.Errorf("Read(%d, 1) = %v, %v", i, data, err)
		}
	}
}

// A file of any content is either refused, or yields samples that can all be read.
func FuzzInput(f *testing.F) {
	for _, file := range []string{
		"id,x,y\nA,1,b\n", "sep=;\r# a\r1,5;2\r", "# x y\n1 2\n", "T\n,0,1\n0,\"1\",2,\n,,\n", "\xff\xfe1\x00",
		npyFile("<f2", "2, 2", "\x00\x3c\x00\x3c\x00\x3c\x00\x3c"), npzFile(f, "x", npyFile("|u1", "1,", "a"), "y", npyFile("<U1", "1,", "b\x00\x00\x00")),
	} {
		f.Add(file, uint8(0))
		f.Add(file, uint8(1))
	}
	f.Fuzz(func(t *testing.T, file string, choice uint8) {
		ports := [][]plan.Port{floatPorts(2), {testPort("x", onnx.Int64, 1), testPort("y", onnx.String, 1, "b")}}[choice%2]
		options := []TableOptions{{}, {IDColumn: "1"}, {Header: "no"}, {Header: "yes", Columns: []string{"1-2"}, Decimal: "comma"}}[choice/2%4]
		in, err := openBytes(t, file, options)
		if err != nil {
			return
		}
		if shapes, err := in.Shapes([]onnx.Value{{Name: "x", Any: true}}, nil); err == nil && elementCount(shapes["x"]) < 1 {
			t.Errorf("shapes %v", shapes)
		}
		if s, err := (&Reader{Inputs: ports}).Read(in); err == nil && formatSamples(t, s, ports) == "" {
			t.Error("the file is accepted without samples")
		}
	})
}
