package cli

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// withTaskTarget returns the address of the orchestrator with a fleet whose workers stay for so much fuel.
func (s *script) withTaskTarget(fuel uint64) string {
	status, err := proto.Marshal(&operatorv1.GetStatusResponse{MaxPipelineChunks: 1e6, TaskTarget: &operatorv1.TaskTarget{Seconds: 2, Fuel: fuel}})
	if err != nil {
		s.t.Fatal(err)
	}
	address, _ := s.proxyThatAnswers("GetStatus", respond(http.StatusOK, "application/proto", string(status)))
	return address
}

func TestChunksFollowTheFleetUnlessTheyCanBeReused(t *testing.T) {
	for _, name := range []string{"XDG_CACHE_HOME", "HOME", "LocalAppData"} {
		t.Setenv(name, t.TempDir())
	}
	s := newScript(t)
	s.world.ReuseVerdicts()
	var text []byte
	for i := range 300 {
		text = fmt.Appendln(text, "line", i)
	}
	runWith := func(address, note string, flags ...string) *operatorv1.Pipeline {
		t.Helper()
		var out bytes.Buffer
		code := s.runPiped(bytes.NewReader(text), &out, append(flags, "--address", address, "--fuel", "4e9")...)
		if code != 0 || !bytes.Equal(out.Bytes(), text) || !strings.Contains(s.err, note) || note == "" && strings.Contains(s.err, "usual size") {
			t.Fatalf("exit %d with %d of %d bytes, want the note %q: %s", code, out.Len(), len(text), note, s.err)
		}
		return s.onlyPipeline()
	}
	brief := s.withTaskTarget(1e9)
	usual := runWith(s.world.URL, "")
	if p := runWith(brief, "chunks keep the usual size"); p.Reused != usual.Chunks {
		t.Errorf("%d of %d chunks were reused after workers began to leave", p.Reused, usual.Chunks)
	}
	small := runWith(brief, "limited to 1/4 of the usual size", "--no-reuse")
	if small.Chunks < 3*usual.Chunks {
		t.Errorf("got %d chunks, want about four times %d", small.Chunks, usual.Chunks)
	}
	if p := runWith(s.world.URL, "chunks keep 1/4"); p.Reused != small.Chunks {
		t.Errorf("%d of %d chunks were reused in a stable fleet", p.Reused, small.Chunks)
	}
	if p := runWith(brief, "", "--chunk-size", "4096"); p.Chunks != 1 {
		t.Errorf("got %d chunks despite --chunk-size", p.Chunks)
	}
}
