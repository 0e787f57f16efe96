package core

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"os"
	"path/filepath"
	"testing"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/gateway/agent"
)

// TestLoadKeysInEveryFormat checks that keys load from the files of both workers and orchestrators,
// and from each text form.
func TestLoadKeysInEveryFormat(t *testing.T) {
	dir := t.TempDir()
	worker, err := agent.LoadKey(filepath.Join(dir, "worker.key"))
	if err != nil {
		t.Fatal(err)
	}
	server, err := identity.Server(dir)
	if err != nil {
		t.Fatal(err)
	}
	verifier, err := checkpoint.VerifierKey(PublicKey(server))
	if err != nil {
		t.Fatal(err)
	}
	write := func(name string, data []byte, mode os.FileMode) string {
		name = filepath.Join(dir, name)
		if err := os.WriteFile(name, data, mode); err != nil {
			t.Fatal(err)
		}
		return name
	}
	public := write("server.pub", []byte(verifier+"\n"), 0o644)
	for path, want := range map[string][]byte{
		filepath.Join(dir, "worker.key"): PublicKey(worker), filepath.Join(dir, "server.key"): PublicKey(server), dir: PublicKey(server),
	} {
		key, err := LoadSigner(path)
		if err != nil || !bytes.Equal(PublicKey(key), want) {
			t.Errorf("%s: %v", path, err)
		}
		if got, err := LoadPublicKey("key", path); err != nil || !bytes.Equal(got, want) {
			t.Errorf("public key of %s: %x, %v", path, got, err)
		}
	}
	for _, text := range []string{
		write("hex.pub", []byte(hex.EncodeToString(PublicKey(server))+"\n"), 0o600),
		hex.EncodeToString(PublicKey(server)), base64.StdEncoding.EncodeToString(PublicKey(server)), verifier, public,
	} {
		if got, err := LoadPublicKey("key", text); err != nil || !bytes.Equal(got, PublicKey(server)) {
			t.Errorf("%s: %x, %v", text, got, err)
		}
	}
	for path, want := range map[string]int{
		write("open", []byte(hex.EncodeToString(worker.Seed())), 0o640): ExitRefused,
		write("short", []byte("00ff"), 0o600):                           ExitRefused,
		write("empty", nil, 0o600):                                      ExitRefused,
		public:                                                          ExitRefused, // readable by other users
		filepath.Join(dir, "nowhere"):                                   ExitNotFound,
		t.TempDir():                                                     ExitNotFound, // a directory without a key
		"":                                                              ExitUsage,
	} {
		if _, err := LoadSigner(path); ExitCode(err) != want {
			t.Errorf("%s: %v, want exit code %d", path, err, want)
		}
	}
	if _, err := LoadPublicKey("key", "nowhere"); ExitCode(err) != ExitUsage {
		t.Error(err)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 7 {
		t.Errorf("found %d files (error %v), want 7: loading a key must not create files", len(entries), err)
	}
}
