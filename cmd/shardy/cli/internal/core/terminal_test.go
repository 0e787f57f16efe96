package core

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

// TestTerminalReceivesOnlyText checks that text reaches a terminal, and that binary data and
// control sequences do not.
func TestTerminalReceivesOnlyText(t *testing.T) {
	for in, want := range map[string]string{
		"one\ntwo\tthree":          "one\ntwo\tthree\n",
		"dos\r\n":                  "dos\n",
		"turned \u202eround\n":     "turned \\u202eround\n",
		"":                         "",
		"\x1b[2Jgone":              "",
		"\x00\x01":                 "",
		"\xff\xfe":                 "",
		strings.Repeat("a", 2<<20): "",
	} {
		var out, errOut bytes.Buffer
		s := &terminalWriter{app: &App{Out: &out, Err: &errOut}}
		writeErr := WriteAll(s, []byte(in))
		if _, err := s.Show(); errors.Join(writeErr, err) != nil || out.String() != want {
			t.Errorf("%.20q became %q, %v", in, out.String(), err)
		}
		if told := strings.Contains(errOut.String(), "-o FILE"); told != (want == "" && in != "") {
			t.Errorf("%.20q: stderr is %q", in, errOut.String())
		}
	}
}
