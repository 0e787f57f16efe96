package cli

import (
	"encoding/binary"
	"encoding/csv"
	"encoding/json"
	"strconv"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/examplecmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestFashion checks that the exported ONNX model yields the same scores as the hand-written
// module, and that the command that the export prints works.
func TestFashion(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.step([]string{"workers", "compute"})
	s.expect(t, 0, `"right":true,"chunks":10,`, "example", "run", "fashion", "-o", "scores", "--json", "--timeout", "15m")
	scores := []byte(s.read("scores"))

	s.expect(t, 0, `"run":"shardy infer there/fashion.onnx `, "example", "export", "fashion", "there", "--json")
	var e examplecmd.ExportedNetwork
	if err := json.Unmarshal([]byte(s.out), &e); err != nil {
		t.Fatal(err)
	}
	s.expect(t, 0, "200 samples computed and verified", strings.Fields(e.Run + " --timeout 15m")[1:]...)
	rows, err := csv.NewReader(strings.NewReader(s.read("there/fashion.csv"))).ReadAll()
	if err != nil || len(rows) != 1+examplecmd.SmallSampleCount {
		t.Fatal(len(rows), err)
	}
	for i, row := range rows[1:] {
		best := 0
		score := func(class int) int32 {
			return int32(binary.LittleEndian.Uint32(scores[(i*len(examples.Garments)+class)*4:]))
		}
		for class := range examples.Garments {
			if score(class) > score(best) {
				best = class
			}
		}
		if want := examples.Garments[best]; row[1] != want || row[2] != strconv.Itoa(int(score(best))) {
			t.Errorf("%v, want %s and %d", row, want, score(best))
		}
	}
}
