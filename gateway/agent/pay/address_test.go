package pay

import (
	"bytes"
	"strings"
	"testing"
)

func TestMistypedAddressIsRefused(t *testing.T) {
	key := bytes.Repeat([]byte{0xa7}, 32)
	address := Address(key)
	if got, err := ParseAddress(address); err != nil || !bytes.Equal(got, key) {
		t.Fatalf("ParseAddress(%s) = %x, %v", address, got, err)
	}
	for i := range address {
		for _, text := range []string{address[:i], address[:i] + "0" + address[i+1:]} {
			if _, err := ParseAddress(text); err == nil && text != address {
				t.Errorf("%s was accepted", text)
			}
		}
	}
}

func FuzzParseAddress(f *testing.F) {
	f.Add(Address(make([]byte, 32)))
	f.Fuzz(func(t *testing.T, text string) {
		key, err := ParseAddress(text)
		if err == nil && !strings.EqualFold(Address(key), strings.TrimSpace(text)) {
			t.Errorf("%q was read as %x", text, key)
		}
	})
}
