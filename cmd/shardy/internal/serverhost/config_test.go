package serverhost

import (
	"bytes"
	"strings"
	"testing"
)

const edited = `{"tokens": "/t", "data-dir": "/d", "domain": "a.example", "operator-name": "A",
	"public": false, "price-most": 18446744073709551615}`

func TestMergeKeepsOtherSettings(t *testing.T) {
	c, err := merge([]byte(edited), map[string]string{"operator-name": `R&D "2"`})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`"public": false`, `18446744073709551615`, `"a.example"`, `"R&D \"2\""`} {
		if !strings.Contains(string(c.after), want) {
			t.Errorf("the file lacks %s:\n%s", want, c.after)
		}
	}
}

func FuzzMergeIsRepeatable(f *testing.F) {
	f.Add([]byte(edited))
	f.Add([]byte(`{"domain": 1}`))
	f.Fuzz(func(t *testing.T, file []byte) {
		first, err := merge(file, nil)
		if err != nil {
			return
		}
		second, err := merge(first.after, nil)
		if err != nil || !bytes.Equal(first.after, second.after) {
			t.Errorf("a repetition changes or refuses %s (error: %v)", first.after, err)
		}
	})
}
