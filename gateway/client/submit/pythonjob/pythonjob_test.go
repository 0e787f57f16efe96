package pythonjob_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/client/submit/pythonjob"
)

// Deployed runtimes read this encoding, so it can change only together with Protocol.
func TestEncodingIsStable(t *testing.T) {
	s := pythonjob.Script{File: pythonjob.File{Name: "a.py", Data: []byte("pass")}, Args: []string{"-v"}, Env: []string{"A=b"}, OKStatuses: []uint8{1}, ChunkEnv: true}
	const want = "F\x04\x00\x00\x00a.py\x04\x00\x00\x00pass" + "J\x00\x00\x00\x00\x5e\x00\x00\x00" +
		`{"mode":"script","main":"a.py","args":["-v"],"env":["A=b"],"ok_statuses":[1],"chunk_env":true}`
	if got := s.Encode(); string(got) != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestScriptsAreRecognised(t *testing.T) {
	for _, c := range []struct {
		name, content string
		want          bool
	}{
		{"clean.py", "", true},
		{"CLEAN.PY", "print(1)", true},
		{"clean", "#!/usr/bin/env python3\r\n", true},
		{"clean", "#!/bin/sh\npython3 x.py\n", false},
		{"clean.py", "\x00asm\x01", false},
	} {
		if got := pythonjob.IsScript(c.name, []byte(c.content)); got != c.want {
			t.Errorf("%q with %q: got %t", c.name, c.content, got)
		}
	}
}

func TestPackageHasTheSameSourceChunksBesideOthers(t *testing.T) {
	large := []byte(strings.Repeat("#", 600<<10))
	own := []pythonjob.File{
		{Name: "b/1.py", Data: large},
		{Name: "b/2.py", Data: []byte("x")},
		{Name: "b/3.py", Data: large},
		{Name: "b/table.csv", Data: large},
	}
	alone := pythonjob.SourceChunks(own)
	beside := pythonjob.SourceChunks(append([]pythonjob.File{{Name: "a.py"}}, own...))
	if len(alone) != 2 || len(beside) != 3 || !bytes.Equal(bytes.Join(beside[1:], nil), pythonjob.Encode(own[:3])) || !bytes.Equal(alone[0], beside[1]) {
		t.Errorf("got %d chunks alone, and %d beside a module; want the same 2 of all source files, and one more", len(alone), len(beside))
	}
}
