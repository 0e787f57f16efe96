package single

import (
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// copyRandom writes random bytes with a seed to w, and returns their hash.
func copyRandom(s *site.Site, w io.Writer, seed [32]byte, size int64) [32]byte {
	hash := sha256.New()
	_, err := io.CopyN(io.MultiWriter(w, hash), rand.NewChaCha8(seed), size)
	s.Must(err)
	return [32]byte(hash.Sum(nil))
}

func wantHash(s *site.Site, path string, want [32]byte) {
	s.Helper()
	file, err := os.Open(path)
	s.Must(err)
	defer file.Close()
	hash := sha256.New()
	size, err := io.Copy(hash, file)
	if err != nil || [32]byte(hash.Sum(nil)) != want {
		s.Errorf("%s has %d bytes with the wrong hash (%v)", path, size, err)
	}
}

func directorySize(s *site.Site, dir string) (size int64) {
	s.Must(filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, _ error) error {
		if info, err := entry.Info(); err == nil && !entry.IsDir() {
			size += info.Size()
		}
		return nil
	}))
	return size
}

// Every connection of the client and the workers breaks several times during a transfer.
func TestLargeFilesOverBreakingLinks(t *testing.T) {
	soaktest.SkipShort(t)
	soaktest.SkipRace(t)
	const megabyte = 1_000_000
	inputSize := soaktest.Size[int64](0, 30, 500) * megabyte
	outputSize := soaktest.Size[int64](0, 80, 1000) * megabyte
	memory := soaktest.Size("", "256", "2048")
	breakAfter := soaktest.Size[int64](0, 25, 100) * megabyte

	s := site.Open(t, site.QuickPolicy())
	workerLink, clientLink := s.NewBreakingLink(breakAfter), s.NewBreakingLink(breakAfter)
	s.AwaitAdmitted(s.StartWorker("anna", workerLink.Addr, "--memory", memory), s.StartWorker("bert", workerLink.Addr, "--memory", memory))
	dir := t.TempDir()
	in, out := filepath.Join(dir, "in"), filepath.Join(dir, "out")
	file, err := os.Create(in)
	s.Must(err)
	want := copyRandom(s, io.Discard, copyRandom(s, file, [32]byte{}, inputSize), outputSize)
	s.Must(file.Close())

	program := site.BuildProgram(t, "bulk")
	run := []string{"run", program, "--input", in, "--memory", memory, "--arg", fmt.Sprint(outputSize), "-o", out, "--json"}
	r := s.ShardyEnv([]string{"SHARDY_ADDRESS=http://" + clientLink.Addr}, run...)
	if r.Code != 0 {
		t.Fatalf("exit code %d: %s", r.Code, r.ErrOut)
	}
	wantHash(s, out, want)
	uploaded := float64(workerLink.Up.Load()) / float64(outputSize)
	t.Logf("the workers have uploaded %.2f times the output, over %d breaks", uploaded, workerLink.Breaks.Load())
	if workerLink.Breaks.Load() < 3 || clientLink.Breaks.Load() < 3 || uploaded > soaktest.Size(0, 1.5, 1.2) {
		t.Errorf("want several breaks, and one upload; the client's link has had %d", clientLink.Breaks.Load())
	}

	var pipeline struct{ ID string }
	r.JSON(t, &pipeline)
	backup := filepath.Join(dir, "backup")
	s.MustRun("backup", backup)
	s.Stop()
	if h := s.ReadHistory(); len(h.Contradicted()) > 0 {
		t.Errorf("contradicted results: %v", h.Contradicted())
	}
	s.Must(os.RemoveAll(s.Dir))
	s.MustRun("restore", backup, "--data-dir", s.Dir)
	s.Start()
	s.MustRun("pipeline", "output", pipeline.ID, "-o", out+"2")
	wantHash(s, out+"2", want)
	s.MustRun("pipeline", "delete", pipeline.ID, "--yes")
	if size := directorySize(s, filepath.Join(s.Dir, "blobs")); size > 16*megabyte {
		t.Errorf("%d bytes are stored after the deletion", size)
	}
}
