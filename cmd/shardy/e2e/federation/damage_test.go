package federation

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// These patterns match the files in a data directory that are written during block production.
const (
	voteLogGlob    = "mesh/votes/votes/signed"
	blockFilesGlob = "mesh/chain/blocks/*.blocks"
)

// damage is a corruption that a machine crash or a faulty disk could cause in the newest file that
// matches glob. If apply returns nil, the file's directory is removed.
type damage struct {
	name, glob string
	apply      func(d *rand.Rand, data []byte) []byte
	refused    bool // whether the orchestrator must refuse to start
}

func truncateTail(rng *rand.Rand, b []byte) []byte { return b[:len(b)-min(len(b), 1+rng.IntN(40))] }
func appendZeroes(_ *rand.Rand, b []byte) []byte   { return append(b, make([]byte, 4096)...) }
func zeroTail(rng *rand.Rand, b []byte) []byte {
	clear(b[len(b)-min(len(b), 1+rng.IntN(100)):])
	return b
}

func appendNoise(rng *rand.Rand, b []byte) []byte {
	for range 1 + rng.IntN(200) {
		b = append(b, byte(rng.Uint32()))
	}
	return b
}

var damages = []damage{
	{"truncated vote log", voteLogGlob, truncateTail, false},
	{"noise after the vote log", voteLogGlob, appendNoise, false},
	{"zeroes after the vote log", voteLogGlob, appendZeroes, false},
	{"zeroed tail of the vote log", voteLogGlob, zeroTail, false},
	{"missing vote log", voteLogGlob, func(*rand.Rand, []byte) []byte { return nil }, false},
	{"truncated block", blockFilesGlob, truncateTail, false},
	{"noise after the blocks", blockFilesGlob, appendNoise, false},
	{"zeroes after the blocks", blockFilesGlob, appendZeroes, false},
	{"a flipped bit in an old block", blockFilesGlob, func(d *rand.Rand, b []byte) []byte { b[len(b)/4] ^= 1 << d.IntN(8); return b }, true},
}

// newestFile returns the last file, in name order, that matches glob in the operator's data
// directory.
func (o *operator) newestFile(glob string) string {
	o.Helper()
	names, err := filepath.Glob(filepath.Join(o.Dir, glob))
	o.Must(err)
	if len(names) == 0 {
		o.Fatalf("%s has no file that matches %s", o.name, glob)
	}
	return slices.Max(names)
}

// TestDamagedFilesCauseNoFork kills the validators in turn under load and damages their most
// recently written files. Each validator must either restart and vote, or refuse to start and
// report why. The chain must not fork.
func TestDamagedFilesCauseNoFork(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	f := startFederation(t, federationConfig{validators: 4, clients: 8})
	rng := site.Rand(t)
	tr := f.startTraffic(50*time.Millisecond, f.operators...)
	f.operators[0].awaitHeight(10)
	for i, c := range damages {
		o := f.operators[i%len(f.operators)]
		f.kill(o)
		name := o.newestFile(c.glob)
		original, err := os.ReadFile(name)
		f.must(err)
		if data := c.apply(rng, slices.Clone(original)); data != nil {
			f.must(os.WriteFile(name, data, 0o600))
		} else {
			f.must(os.RemoveAll(filepath.Dir(name)))
		}
		if c.refused {
			f.checkRefusesToStart(o, c.name)
			f.must(os.WriteFile(name, original, 0o600))
		}
		begin := time.Now()
		f.launch(o)
		height := f.others(o)[0].height()
		f.awaitVoting(o)
		o.awaitHeight(height)
		t.Logf("%s: %s votes again %s after its start", c.name, o.name, time.Since(begin).Round(10*time.Millisecond))
		o.awaitHeight(height + 2) // Let the chain advance, so that the next validator is killed while it is active.
	}
	tr.finish(f.operators...)
	f.checkRunning(f.operators...)
	f.checkAgreement(f.operators...)
}

// checkRefusesToStart starts the operator's orchestrator and checks that it exits with an error
// about damaged data.
func (f *federation) checkRefusesToStart(o *operator, name string) {
	f.Helper()
	args, _ := o.ServeArgs()
	p, err := o.Group.Start("refused", args...)
	f.must(err)
	select {
	case <-p.Done():
	case <-time.After(site.Timeout(20 * time.Second)):
		p.Kill()
		f.Errorf("%s: the orchestrator did not exit", name)
	}
	logs := strings.Join(o.Group.LastLines("refused", 5), "\n")
	if !strings.Contains(logs, "damaged on disk") || strings.Contains(logs, "goroutine ") {
		f.Errorf("%s: want an error about damaged data without a stack trace, got: %s", name, logs)
	}
	f.Logf("%s: %s", name, site.Tail(logs, 200))
}
