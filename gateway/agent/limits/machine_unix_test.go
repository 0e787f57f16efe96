//go:build unix

package limits

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestDischarging(t *testing.T) {
	const battery = "B/type=Battery B/status=Discharging "
	for attributes, want := range map[string]bool{
		"":                             false,
		"B/type=Battery B/status=Full": false,
		battery + "C/online=0":         true,
		battery + "C/online=1":         false,
		battery + "B/scope=Device":     false,
	} {
		supplies := fstest.MapFS{}
		for attribute := range strings.FieldsSeq(attributes) {
			name, value, _ := strings.Cut(attribute, "=")
			supplies[name] = &fstest.MapFile{Data: []byte(value + "\n")}
		}
		if discharging(supplies) != want {
			t.Errorf("%s: want %v", attributes, want)
		}
	}
}
