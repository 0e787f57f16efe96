package identity

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/written"
)

func TestClusterFileRoundTrip(t *testing.T) {
	c, err := NewCluster("")
	if err != nil {
		t.Fatal(err)
	}
	seen := map[[32]byte]string{{}: "nothing"}
	for _, s := range c.secrets() {
		if other, ok := seen[*s.key]; ok {
			t.Errorf("secret %s equals %s", s.name, other)
		}
		seen[*s.key] = s.name
	}
	file := filepath.Join(t.TempDir(), "cluster.json")
	if err := c.Write(file); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v, %v", info.Mode(), err)
	}
	if again, err := ReadCluster(file); err != nil || *again != *c {
		t.Errorf("ReadCluster returned different secrets, or failed: %v", err)
	}
	other, err := NewCluster("")
	if err != nil {
		t.Fatal(err)
	}
	if err := other.Write(file); !errors.Is(err, fs.ErrExist) {
		t.Errorf("writing over an existing file: %v", err)
	}
	if again, err := ReadCluster(file); err != nil || *again != *c {
		t.Errorf("the existing file was changed: %v", err)
	}
	if err := os.Chmod(file, 0o640); err != nil { // the mode that containers use
		t.Fatal(err)
	}
	if _, err := ReadCluster(file); err != nil {
		t.Errorf("readable by its group: %v", err)
	}
	if err := os.Chmod(file, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadCluster(file); !errors.Is(err, ErrClusterOpen) {
		t.Errorf("readable by all users: %v", err)
	}
}

// TestClusterAdoptsKeysOfDataDir checks that the first process keeps its identity and that the
// other members receive the same one.
func TestClusterAdoptsKeysOfDataDir(t *testing.T) {
	old := t.TempDir()
	if _, err := NewCluster(old); !errors.Is(err, ErrNoKeys) {
		t.Errorf("from an empty directory: %v", err)
	}
	server, err := Server(old)
	if err != nil {
		t.Fatal(err)
	}
	group, err := Secret(old, GroupKey)
	if err != nil {
		t.Fatal(err)
	}
	c, err := NewCluster(old)
	if err != nil || string(c.Server[:]) != string(server.Seed()) || string(c.Group[:]) != string(group) || c.Ringer == [32]byte{} {
		t.Fatalf("the cluster did not adopt the directory's keys: %v", err)
	}
	fresh := t.TempDir()
	for range 2 {
		for _, dir := range []string{old, fresh} {
			if err := c.Install(dir); err != nil {
				t.Fatal(err)
			}
			same, err := Server(dir)
			if err != nil || !same.Equal(server) {
				t.Errorf("the server key differs after Install: %v", err)
			}
			if ringer, err := Secret(dir, RingerKey); err != nil || string(ringer) != string(c.Ringer[:]) {
				t.Errorf("the ringer key differs after Install: %v", err)
			}
		}
	}
	foreign := t.TempDir()
	before, err := Server(foreign)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Install(foreign); !errors.Is(err, ErrOtherKeys) {
		t.Errorf("into another orchestrator's directory: %v", err)
	}
	if after, err := Server(foreign); err != nil || !after.Equal(before) {
		t.Errorf("its key was changed, %v", err)
	}
	if err := os.WriteFile(filepath.Join(old, GroupKey), []byte("short"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := NewCluster(old); !errors.Is(err, ErrKeyFile) {
		t.Errorf("from a broken key: %v", err)
	}
}

func TestMalformedClusterFilesAreRejected(t *testing.T) {
	c, err := NewCluster("")
	if err != nil {
		t.Fatal(err)
	}
	good := string(c.encode())
	hidden := fmt.Sprintf("%x", c.Group)
	for _, saved := range []string{"\ufeff" + good, strings.ReplaceAll(good, "\n", "\r\n")} {
		if again, err := parseCluster([]byte(saved)); err != nil || *again != *c {
			t.Errorf("with a BOM or CRLF line endings: %v", err)
		}
	}
	for text, want := range map[string]struct {
		err error
		say string
	}{
		"":   {ErrClusterFile, "empty"},
		"{}": {ErrClusterFile, "version"},
		strings.Replace(good, `"version": 1`, `"version": 2, "new": true`, 1): {ErrClusterVersion, "version 2"},
		strings.Replace(good, `"version": 1`, `"version": "1"`, 1):            {ErrClusterFile, "line 2: version"},
		strings.Replace(good, `"group"`, `"grup"`, 1):                         {ErrClusterFile, "no group"},
		strings.Replace(good, `"version": 1`, `"version": 1, "color": 3`, 1):  {ErrClusterFile, `line 2: unknown field "color"`},
		strings.Replace(good, hidden, hidden[2:], 1):                          {ErrClusterFile, "line 4: group"},
		strings.Replace(good, hidden, hidden+"00", 1):                         {ErrClusterFile, "line 4: group"},
		strings.Replace(good, hidden, strings.Repeat("0", 64), 1):             {ErrClusterFile, "line 4: group"},
		strings.Replace(good, `"`+hidden+`"`, "7", 1):                         {ErrClusterFile, "line 4: group"},
		strings.Replace(good, `"group"`, `"server"`, 1):                       {ErrClusterFile, "duplicate field"},
		good + good:        {ErrClusterFile, "unexpected data"},
		good[:len(good)-3]: {ErrClusterFile, ""},
	} {
		_, err := parseCluster([]byte(text))
		if !errors.Is(err, want.err) || !strings.Contains(err.Error(), want.say) {
			t.Errorf("%.40q: %v, want %v: %q", text, err, want.err, want.say)
		}
		if err != nil && strings.Contains(err.Error(), hidden[2:]) {
			t.Errorf("the error includes a secret: %v", err)
		}
	}
	large := filepath.Join(t.TempDir(), "large")
	if err := os.WriteFile(large, make([]byte, maxClusterBytes+1), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadCluster(large); !errors.Is(err, ErrClusterFile) || !errors.Is(err, written.ErrTooLarge) {
		t.Errorf("too large: %v", err)
	}
	if _, err := ReadCluster(large + "r"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing file: %v", err)
	}
}
