package written_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/gateway/written"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const bom = "\ufeff"

// encodeUTF16 encodes text as UTF-16 with a byte-order mark.
func encodeUTF16(text string, little bool) []byte {
	var out []byte
	for _, u := range utf16.Encode([]rune(bom + text)) {
		if little {
			u = u<<8 | u>>8
		}
		out = append(out, byte(u>>8), byte(u))
	}
	return out
}

// savedVariants returns text in the various encodings that programs use when saving it.
func savedVariants(text string) map[string][]byte {
	return map[string][]byte{
		"as it is": []byte(text), "byte-order mark": []byte(bom + text), "UTF-16LE": encodeUTF16(text, true), "UTF-16BE": encodeUTF16(text, false),
		"CRLF": []byte(strings.ReplaceAll(text, "\n", "\r\n")), "blank lines": []byte(text + "\n  \n"),
		"no last line end": []byte(strings.TrimSuffix(text, "\n")), "Notepad": []byte(bom + strings.ReplaceAll(text, "\n", "\r\n") + "\r\n"),
		"PowerShell": encodeUTF16(strings.ReplaceAll(text, "\n", "\r\n"), true),
	}
}

const signedNote = "shardy/0011223344556677\n12\nAAAA\n\n— shardy/0011223344556677 c2ln\n"

func TestSignedRestoresSignedForm(t *testing.T) {
	for how, data := range savedVariants(signedNote) {
		if got, err := written.Signed(data); err != nil || string(got) != signedNote {
			t.Errorf("%s: %q, %v", how, got, err)
		}
	}
	for what, data := range map[string]string{
		"leading space": " " + signedNote, "leading blank line": "\n" + signedNote,
	} {
		if got, err := written.Signed([]byte(data)); err != nil || string(got) != data {
			t.Errorf("%s was altered: %q, %v", what, got, err)
		}
	}
}

func TestTextNamesTheCause(t *testing.T) {
	for data, want := range map[string]string{
		"a\nM\xfcller": "line 2, column 2: byte 0xfc is not UTF-8", "{\x00\"\x00": "UTF-16 without a byte-order mark",
		"\xff\xfea": "not valid UTF-16", "\xfe\xff\xd8\x00\x00a": "not valid UTF-16",
	} {
		if _, err := written.Text([]byte(data)); !errors.Is(err, written.ErrText) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", data, err, want)
		}
	}
	if _, err := written.Signed([]byte(strings.Replace(signedNote, "12\n", "12 \n", 1))); err == nil || !strings.Contains(err.Error(), "line 2, column 3: the line has trailing white space") {
		t.Error(err)
	}
	if _, err := written.Signed([]byte("a\rb\n")); err == nil || !strings.Contains(err.Error(), "line 1, column 2: found a carriage return") {
		t.Error(err)
	}
}

type person struct {
	Name string
	Age  int
	Tags []string
}

func TestJSONIsReadWholeOrRefused(t *testing.T) {
	for how, data := range savedVariants("[{\"Name\": \"Zoë\",\n \"age\": 7}]\n") {
		var got []person
		if err := written.JSON(data, &got); err != nil || len(got) != 1 || got[0].Name != "Zoë" || got[0].Age != 7 {
			t.Errorf("%s: %v, %v", how, got, err)
		}
	}
	for data, want := range map[string]string{
		"[{\"Name\": \"a\"}]\n[{\"Name\": \"b\"}]":   "line 2, column 1: unexpected data after the JSON value",
		"[{\"Name\": \"a\",\n  \"Name\": \"b\"}]":    `line 2, column 3: duplicate field "Name"`,
		"[{\"Name\": \"a\",\n  \"name\": \"b\"}]":    `line 2, column 3: duplicate field "name"`,
		"[{\"Name\": \"a\",\n\n \"Nmae\": \"b\"}]":   `line 3, column 2: unknown field "Nmae"`,
		"[{\"Name\": \"a\",\n \"Age\": \"seven\"}]":  "line 2, column 9: 0.Age: want a whole number",
		"[{\"Name\": \"a\",\n \"Tags\": \"seven\"}]": "line 2, column 10: 0.Tags: want a list",
		"[{\"Name\": 5}]":                            "line 1, column 11: 0.Name: want a string",
		"{\"Name\": \"a\"}":                          "line 1, column 1: want a list",
		"[{\"Age\": 0512}]":                          "line 1, column 11:",
		"[{\"Name\": \"a\",}]":                       "line 1, column 15:",
		"[{“Name”: \"a\"}]":                          "line 1, column 3:",
		" \n":                                        "it is empty",
		"[{\"Name\": \"a\"}":                         "unexpected EOF",
	} {
		var got []person
		if err := written.JSON([]byte(data), &got); !errors.Is(err, written.ErrText) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", data, err, want)
		}
	}
}

func TestFieldsAreReadWholeOrRefused(t *testing.T) {
	for how, data := range savedVariants("{\"a\": [1, 2],\n \"b\": \"x\"}\n") {
		got, err := written.Fields(data)
		if err != nil || len(got) != 2 || got["a"].Line != 1 || string(got["a"].Value) != "[1, 2]" || got["b"].Line != 2 || string(got["b"].Value) != `"x"` {
			t.Errorf("%s: %v, %v", how, got, err)
		}
	}
	for data, want := range map[string]string{
		"{\"a\": 1,\n \"a\": 2}": `line 2, column 2: duplicate field "a"`, "{} {}": "line 1, column 4: unexpected data", "{} x": "line 1, column 4: unexpected data",
		"[]": "line 1, column 1: want an object", "": "it is empty", "{\"a\": 1": "unexpected EOF", "{\"a\": {\"b\": 1, \"b\": 1}}": "duplicate field", "null": "want an object",
		"{'a': 1}": "line 1, column 2:",
	} {
		if got, err := written.Fields([]byte(data)); !errors.Is(err, written.ErrText) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, %v, want %q", data, got, err, want)
		}
	}
}

func TestMessageIsReadWholeOrRefused(t *testing.T) {
	for how, data := range savedVariants("{\"standard\": {\"redundancy\": 3},\n \"max_fuel\": \"7\"}\n") {
		p := new(eventv1.Policy)
		if err := written.Message(data, p); err != nil || p.GetStandard().GetRedundancy() != 3 || p.MaxFuel != 7 {
			t.Errorf("%s: %v, %v", how, p, err)
		}
	}
	for data, want := range map[string]string{
		"{\n \"max_fule\": 7}":                     `line 2, column 2: unknown field "max_fule"`,
		"{\"max_fuel\": 7,\n \"maxFuel\": 8}":      "line 2, column 2: duplicate field",
		"{\"max_fuel\": 7}\n{\"max_fuel\": 8}":     "line 2, column 1:",
		"{\"max_fuel\": \"100,000\"}":              "line 1, column 14:",
		"{\"tier1_standard\": \n \"yes, please\"}": "line 2, column 2:",
	} {
		if err := written.Message([]byte(data), new(eventv1.Policy)); !errors.Is(err, written.ErrText) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", data, err, want)
		}
	}
}

func TestMissingFieldsAreNamed(t *testing.T) {
	text := `{"tiers": [{"tier": 1, "mflops": 0, "memoryBytes": "5"}, {"tier": 2, "memory_bytes": null}], "proof_ttl_s": 0}`
	got, err := written.Missing([]byte(text), new(eventv1.AdmissionPolicy).ProtoReflect().Descriptor(), "quarantine", "gpu_mops")
	if want := []string{"tiers[1].mflops", "tiers[1].memory_bytes", "max_chunk_bytes"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, %v, want %v", got, err, want)
	}
	got, err = written.Missing([]byte(text), new(eventv1.AdmissionPolicy).ProtoReflect().Descriptor(), "quarantine", "gpu_mops", "mflops", "memory_bytes", "max_chunk_bytes")
	if err != nil || len(got) != 0 {
		t.Errorf("%v, %v", got, err)
	}
}

func TestNumbers(t *testing.T) {
	for text, want := range map[string]string{
		"512": "512", "0512": "512", "-0512": "-512", "0": "0", "000": "0", "0x10": "0x10", "0o17": "0o17", "0b11": "0b11", "1_000": "1_000",
		"0_512": "512", " 7\r": "7", "00x10": "00x10", "100,000": "write 100000", "1.000.000": "write 1000000", "1 000": "write 1000", "12'500": "write 12500",
		"1\u202f000": "write 1000", "-1,000": "write -1000", "seven": "seven",
	} {
		if got, err := written.Whole(text); got != want && (err == nil || !strings.HasSuffix(err.Error(), want)) {
			t.Errorf("Whole(%q) = %q, %v, want %q", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"5": "5", "0.125": "0.125", "12.345": "12.345", "5.0": "5.0", "1000.000": "1000.000", "0.000": "0.000", "1e6": "1e6",
		"5.000": "write 5 or 5000", "100,000": "write 100000", "1.000.000": "write 1000000", "12,5": "write 12.5", "1,234.5": "1,234.5",
	} {
		if got, err := written.Fraction(text); got != want && (err == nil || !strings.HasSuffix(err.Error(), want)) {
			t.Errorf("Fraction(%q) = %q, %v, want %q", text, got, err, want)
		}
	}
}

func FuzzText(f *testing.F) {
	for _, data := range savedVariants(signedNote) {
		f.Add(data)
	}
	f.Add([]byte("\xff\xfe\x00\xd8"))
	f.Add([]byte("{\"a\": [1, {\"b\": 2}], \"a\": 3} 4"))
	f.Fuzz(func(t *testing.T, data []byte) {
		text, err := written.Text(data)
		if err != nil {
			if !errors.Is(err, written.ErrText) {
				t.Errorf("the error does not wrap ErrText: %v", err)
			}
			return
		}
		if !utf8.Valid(text) || bytes.IndexByte(text, 0) >= 0 {
			t.Errorf("the result is not valid text: %q", text)
		}
		if signed, err := written.Signed(data); err == nil {
			if again, err := written.Signed(signed); err != nil || !bytes.Equal(again, signed) {
				t.Errorf("%q became %q", signed, again)
			}
		}
		for _, to := range []any{new([]person), new(map[string]any)} {
			if err := written.JSON(data, to); err != nil && !errors.Is(err, written.ErrText) {
				t.Errorf("the error does not wrap ErrText: %v", err)
			}
		}
		fields, err := written.Fields(data)
		var plain map[string]json.RawMessage
		if again := json.Unmarshal(text, &plain); err == nil && (again != nil || len(plain) != len(fields)) {
			t.Errorf("%d fields, want %d, %v", len(fields), len(plain), again)
		}
		if v, parseErr := written.Parse(data); (err == nil) != (parseErr == nil && v.Kind == written.Object) || err == nil && len(v.Items) != len(fields) {
			t.Errorf("Parse returns %+v, %v, but Fields %d fields, %v", v, parseErr, len(fields), err)
		}
		p := new(eventv1.Policy)
		if err := written.Message(data, p); err != nil {
			if !errors.Is(err, written.ErrText) {
				t.Errorf("the error does not wrap ErrText: %v", err)
			}
		} else if _, err := written.Missing(data, p.ProtoReflect().Descriptor()); err != nil {
			t.Errorf("read as a message, but not as JSON: %v", err)
		}
	})
}

func FuzzNumber(f *testing.F) {
	for _, text := range []string{"0512", "100,000", "1.000", "-0_0x1", "5.000", "1 000,5", "01 000"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if plain, err := written.Whole(text); err == nil {
			if again, err := written.Whole(plain); err != nil || again != plain {
				t.Errorf("%q: %q became %q, %v", text, plain, again, err)
			}
		}
		if plain, err := written.Fraction(text); err == nil && plain != strings.TrimSpace(text) {
			t.Errorf("%q became %q", text, plain)
		}
	})
}
