package core

import "testing"

// TestStdoutPathsBecomeDash checks that every name of stdout becomes "-", which commands test for
// to keep other output off stdout.
func TestStdoutPathsBecomeDash(t *testing.T) {
	for _, name := range []string{"/dev/stdout", "/dev/fd/1", "/proc/self/fd/1", "-"} {
		var to string
		if err := (OutputFlagValue{to: &to}).Set(name); err != nil || to != "-" {
			t.Errorf("%s is %q, %v", name, to, err)
		}
	}
}
