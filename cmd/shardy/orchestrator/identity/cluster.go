package identity

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// Errors concerning a cluster's secrets.
var (
	// ErrClusterFile reports a malformed cluster file.
	ErrClusterFile = errors.New("malformed cluster file")
	// ErrClusterVersion reports a cluster file that was written by a newer release.
	ErrClusterVersion = errors.New("the cluster file was written by a newer release")
	// ErrClusterOpen reports a cluster file that all users of the machine can access.
	ErrClusterOpen = errors.New("the cluster file is accessible to all users")
	// ErrNoKeys reports an attempt to adopt the keys of a directory that has none.
	ErrNoKeys = errors.New("not an orchestrator's data directory")
	// ErrOtherKeys reports a data directory that belongs to another orchestrator or cluster.
	ErrOtherKeys = errors.New("the data directory's keys differ from the cluster's")
)

const (
	clusterVersion  = 1
	maxClusterBytes = 64 << 10
)

// Names of the key files in a data directory, besides ServerKey.
const (
	// GroupKey is the file with the key for hashing workers' IP addresses in facts.
	GroupKey = "group.key"
	// RingerKey is the file with the key that selects the jobs used as ringers to test workers.
	RingerKey = "ringer.key"
)

// Cluster holds the secrets that all processes of a cluster share, so that they appear as one
// orchestrator. None of the secrets is zero.
type Cluster struct {
	Server  [32]byte // seed of the ed25519 key that signs the log and identifies the orchestrator's ledger account
	Group   [32]byte // key for hashing workers' IP addresses in facts
	Ringer  [32]byte // key that selects the jobs used as ringers
	Network [32]byte // pre-shared key of the members' private libp2p network
	Login   [32]byte // key that protects dashboard login cookies, so that a login is valid on every member
}

// A secret is one of a Cluster's keys, with its field name in the cluster file and its file name in
// a data directory, if it has one.
type secret struct {
	name, file string
	key        *[32]byte
}

func (c *Cluster) secrets() []secret {
	return []secret{
		{"server", ServerKey, &c.Server},
		{"group", GroupKey, &c.Group},
		{"ringer", RingerKey, &c.Ringer},
		{"network", "", &c.Network},
		{"login", "", &c.Login},
	}
}

// NewCluster generates the secrets of a new cluster. If dataDir is not empty, the cluster adopts
// the keys in that directory, and with them the orchestrator's identity and ledger account. The
// directory is not modified.
func NewCluster(dataDir string) (*Cluster, error) {
	c := new(Cluster)
	for _, s := range c.secrets() {
		rand.Read(s.key[:]) // never fails
		if dataDir == "" || s.file == "" {
			continue
		}
		kept, err := readKey(dataDir, s.file)
		switch {
		case err == nil:
			*s.key = kept
		case !errors.Is(err, fs.ErrNotExist):
			return nil, err
		case s.file == ServerKey:
			return nil, fmt.Errorf("%w: %s has no %s", ErrNoKeys, dataDir, ServerKey)
		}
	}
	return c, nil
}

func readKey(dir, file string) (key [32]byte, err error) {
	name := filepath.Join(dir, file)
	kept, err := written.File(name, maxKeyBytes)
	if err == nil && len(kept) != len(key) {
		err = fmt.Errorf("%w: %s has %d bytes, want %d", ErrKeyFile, name, len(kept), len(key))
	}
	copy(key[:], kept)
	return key, err
}

// Install writes the cluster's keys to their files in a data directory. It never replaces an
// existing key: if the directory holds a different one, Install returns ErrOtherKeys, because that
// key has signed the log and owns the account.
func (c *Cluster) Install(dataDir string) error {
	var missing []secret
	for _, s := range c.secrets() {
		if s.file == "" {
			continue
		}
		kept, err := readKey(dataDir, s.file)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			missing = append(missing, s)
		case err != nil:
			return err
		case kept != *s.key:
			return fmt.Errorf("%w: %s", ErrOtherKeys, filepath.Join(dataDir, s.file))
		}
	}
	for _, s := range missing { // write only after all existing keys are known to match
		if err := durable.Replace(filepath.Join(dataDir, s.file), s.key[:]); err != nil {
			return err
		}
	}
	return nil
}

// Write creates the cluster file, accessible only to its owner. If the file exists, Write leaves it
// unchanged and returns an error that matches fs.ErrExist.
func (c *Cluster) Write(file string) (err error) {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(c.encode())
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(file))
	}
	return durable.SyncDir(filepath.Dir(file))
}

func (c *Cluster) encode() []byte {
	var out bytes.Buffer
	fmt.Fprintf(&out, "{\n  \"version\": %d", clusterVersion)
	for _, s := range c.secrets() {
		fmt.Fprintf(&out, ",\n  %q: \"%x\"", s.name, *s.key)
	}
	out.WriteString("\n}\n")
	return out.Bytes()
}

// ReadCluster reads a cluster file. The file may be readable by its group, since containers receive
// their secrets that way, but not by other users.
func ReadCluster(file string) (*Cluster, error) {
	info, err := os.Stat(file)
	if err != nil {
		return nil, err
	}
	if runtime.GOOS != "windows" && info.Mode().Perm()&0o007 != 0 {
		return nil, fmt.Errorf("%w: chmod 600 %s", ErrClusterOpen, safetext.QuoteShell(file))
	}
	data, err := written.File(file, maxClusterBytes)
	if errors.Is(err, written.ErrTooLarge) {
		return nil, fmt.Errorf("%w: %w", ErrClusterFile, err)
	}
	if err != nil {
		return nil, err
	}
	c, err := parseCluster(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return c, nil
}

// parseCluster parses a cluster file. It checks the version first, because a newer release may
// write fields that are unknown here. Its errors never include a secret.
func parseCluster(data []byte) (*Cluster, error) {
	fields, err := written.Fields(data)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrClusterFile, err)
	}
	var version uint32
	field, ok := fields["version"]
	switch {
	case !ok:
		return nil, fmt.Errorf("%w: the version field is missing", ErrClusterFile)
	case json.Unmarshal(field.Value, &version) != nil || version == 0:
		return nil, fmt.Errorf("%w: line %d: version: want a positive integer", ErrClusterFile, field.Line)
	case version > clusterVersion:
		return nil, fmt.Errorf("%w: it has version %d, and this release reads up to %d", ErrClusterVersion, version, clusterVersion)
	}
	delete(fields, "version")
	c := new(Cluster)
	var missing []string
	for _, s := range c.secrets() {
		field, ok := fields[s.name]
		if !ok {
			missing = append(missing, s.name)
			continue
		}
		delete(fields, s.name)
		if !decodeKey(field.Value, s.key) {
			return nil, fmt.Errorf("%w: line %d: %s: want 64 hexadecimal digits, not all zero", ErrClusterFile, field.Line, s.name)
		}
	}
	if len(missing) > 0 {
		return nil, fmt.Errorf("%w: it has no %s", ErrClusterFile, strings.Join(missing, ", "))
	}
	var unknown []string
	for name, field := range fields {
		unknown = append(unknown, fmt.Sprintf("line %d: unknown field %q", field.Line, name))
	}
	if len(unknown) > 0 {
		return nil, fmt.Errorf("%w: %s", ErrClusterFile, slices.Min(unknown))
	}
	return c, nil
}

func decodeKey(value []byte, to *[32]byte) bool {
	var text string
	if json.Unmarshal(value, &text) != nil {
		return false
	}
	key, err := hex.DecodeString(strings.TrimSpace(text))
	return err == nil && copy(to[:], key) == len(to) && len(key) == len(to) && *to != [32]byte{}
}
