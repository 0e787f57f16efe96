package chain

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
)

func tempDir(t *rapid.T) string {
	dir, err := os.MkdirTemp("", "chain")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

const victimDir = "SHARDY_CHAIN_VICTIM"

// TestVictim is the subprocess that TestKill kills. It commits blocks and prints each height.
func TestVictim(t *testing.T) {
	dir := os.Getenv(victimDir)
	if dir == "" {
		t.Skip("runs only as a subprocess of TestKill")
	}
	m := chaintest.New(t, 1, 20)
	c := open(t, Config{Dir: dir, Genesis: m.Genesis, SnapshotBlocks: 5, KeepBlocks: 7, SegmentBytes: 3000})
	m.Grow(int(c.Height()), 2)
	if c.State().Root() != m.State.Root() {
		t.Fatal("the recovered state has the wrong root")
	}
	fmt.Printf("committed %d\n", c.Height())
	for {
		b := m.Grow(1, 2)
		if err := c.Commit(b.Block, b.Certificate); err != nil {
			t.Fatal(err)
		}
		fmt.Printf("committed %d\n", c.Height())
	}
}

// TestKill repeatedly kills a process with SIGKILL while it commits. Every block that it reported
// as committed must survive.
func TestKill(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("starts processes")
	}
	dir := t.TempDir()
	reported := uint64(0)
	for round := range 4 {
		p := exec.Command(os.Args[0], "-test.run=^TestVictim$")
		p.Env = append(os.Environ(), victimDir+"="+dir)
		out, err := p.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := p.Start(); err != nil {
			t.Fatal(err)
		}
		began := reported
		for lines := bufio.NewScanner(out); lines.Scan(); {
			h, ok := strings.CutPrefix(lines.Text(), "committed ")
			if !ok {
				continue
			}
			n, err := strconv.ParseUint(h, 10, 64)
			if err != nil || n < reported {
				t.Errorf("the subprocess had committed %d but then reported %q", reported, h)
			}
			if reported = n; reported > began+uint64(11+3*round) {
				_ = p.Process.Kill()
			}
		}
		_ = p.Wait() // The error only reports the kill.
		if reported <= began {
			t.Fatal("the subprocess committed nothing")
		}
	}
	m := chaintest.New(t, 1, 20)
	c := open(t, Config{Dir: dir, Genesis: m.Genesis})
	if c.Height() < reported {
		t.Fatalf("height is %d, but the subprocess had committed %d", c.Height(), reported)
	}
	m.Grow(int(c.Height()), 2)
	checkState(t, c, m)
}
