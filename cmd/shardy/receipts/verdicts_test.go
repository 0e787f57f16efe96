package receipts

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestOrchestratorEvictsOnlyItsOwnOldestVerdicts(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(dir, Config{MaxBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for n, orchestrator := range []byte{1, 2, 2, 2} {
		key := [32]byte{orchestrator}
		hash := [32]byte{byte(n)}
		own := filepath.Join(dir, hex.EncodeToString(key[:]))
		if err := os.MkdirAll(own, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := s.KeepVerdicts(key[:], map[[32]byte][]byte{hash: make([]byte, 400<<10)}); err != nil {
			t.Fatal(err)
		}
		at := time.Unix(int64(n+1), 0)
		if err := os.Chtimes(filepath.Join(own, verdictsDir, hex.EncodeToString(hash[:])), at, at); err != nil {
			t.Fatal(err)
		}
	}
	for n, want := range []bool{true, false, true, true} {
		hash := [32]byte{byte(n)}
		if _, kept := ReadVerdicts(dir, hash[:]); kept != want {
			t.Errorf("page %d: kept = %t, want %t", n, kept, want)
		}
	}
}
