package federation

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
)

// Places of a data folder that are written while blocks are made.
const (
	voteLogGlob    = "mesh/votes/votes/*.wal"
	blockFilesGlob = "mesh/chain/blocks/*.blocks"
)

// damage is what a crash of a machine or a bad disk may do to the last file of a place.
type damage struct {
	name, glob string
	apply      func(d *rand.Rand, data []byte) []byte
	refused    bool // the orchestrator must not start from it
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
	{"torn log of votes", voteLogGlob, truncateTail, false},
	{"noise behind the log of votes", voteLogGlob, appendNoise, false},
	{"zeroes behind the log of votes", voteLogGlob, appendZeroes, false},
	{"zeroed end of the log of votes", voteLogGlob, zeroTail, false},
	{"no log of votes", voteLogGlob, func(*rand.Rand, []byte) []byte { return nil }, false},
	{"torn block", blockFilesGlob, truncateTail, false},
	{"noise behind the blocks", blockFilesGlob, appendNoise, false},
	{"zeroes behind the blocks", blockFilesGlob, appendZeroes, false},
	{"a flipped bit in an old block", blockFilesGlob, func(d *rand.Rand, b []byte) []byte { b[len(b)/4] ^= 1 << d.IntN(8); return b }, true},
}

// last is the newest file of a place.
func (o *operator) newestFile(glob string) string {
	o.Helper()
	names, err := filepath.Glob(filepath.Join(o.Dir, glob))
	o.Must(err)
	if len(names) == 0 {
		o.Fatalf("%s has nothing at %s", o.name, glob)
	}
	return slices.Max(names)
}

// TestTornFilesMakeNoFork kills one validator after the other under load and damages what it wrote last. It comes back and
// votes, or says why it does not start; the chain does not fork.
func TestDamagedFilesCauseNoFork(t *testing.T) {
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
		o.awaitHeight(height + 2) // so that the next one is damaged in the middle of something
	}
	tr.finish(f.operators...)
	f.checkRunning(f.operators...)
	f.checkAgreement(f.operators...)
}

// refuses starts an orchestrator that must end by itself and say why.
func (f *federation) checkRefusesToStart(o *operator, name string) {
	f.Helper()
	args, _ := o.ServeArgs()
	p, err := o.Group.Start("refused", args...)
	f.must(err)
	select {
	case <-p.Done():
	case <-time.After(site.Timeout(20 * time.Second)):
		p.Kill()
		f.Errorf("%s: it starts", name)
	}
	logs := strings.Join(o.Group.LastLines("refused", 5), "\n")
	if !strings.Contains(logs, "damaged on disk") || strings.Contains(logs, "goroutine ") {
		f.Errorf("%s: it says: %s", name, logs)
	}
	f.Logf("%s: %s", name, site.Tail(logs, 200))
}
