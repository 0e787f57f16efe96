package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestSecretsSuitEventStoreDB runs secrets.sh, and checks the files that kurrentdb.yaml gives each
// node against the conditions without which EventStoreDB 24.10.14 does not form a cluster.
func TestSecretsSuitEventStoreDB(t *testing.T) {
	soaktest.SkipShort(t)
	soaktest.Need(t, soaktest.Programs("openssl"))
	t.Parallel()
	docs, err := filepath.Abs(filepath.Join("..", "..", "docs", "cluster"))
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Services map[string]struct {
			Environment map[string]string
			Volumes     []string
		}
	}
	if err := yaml.Unmarshal(fileContent(t, filepath.Join(docs, "kurrentdb.yaml")), &file); err != nil || len(file.Services) != 3 {
		t.Fatalf("%d services, want 3: %v", len(file.Services), err)
	}
	dir := runSecretsScript(t, docs, "kurrentdb-1", "kurrentdb-2", "kurrentdb-3")
	if env := string(fileContent(t, filepath.Join(dir, "secrets", "kurrentdb.env"))); !strings.Contains(env, "EVENTSTORE_DEFAULT_ADMIN_PASSWORD=") {
		t.Error("kurrentdb.env leaves EventStoreDB with its default password")
	}
	for node, s := range file.Services {
		mounts := map[string]string{}
		for _, v := range s.Volumes {
			if parts := strings.Split(v, ":"); strings.HasPrefix(v, "./") {
				mounts[parts[1]] = filepath.Join(dir, parts[0])
			}
		}
		path := func(setting string) string { return mounts[s.Environment["EVENTSTORE_"+setting]] }
		pair, err := tls.LoadX509KeyPair(path("CERTIFICATE_FILE"), path("CERTIFICATE_PRIVATE_KEY_FILE"))
		if err != nil {
			t.Fatalf("%s: %v", node, err)
		}
		if got := pair.Leaf.PublicKeyAlgorithm; got != x509.RSA {
			t.Errorf("%s: the key is %v, want RSA", node, got)
		}
		if want := x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment; pair.Leaf.KeyUsage&want != want {
			t.Errorf("%s: the key usage is %b, want %b", node, pair.Leaf.KeyUsage, want)
		}
		roots := selfSignedRoots(t, path("TRUSTED_ROOT_CERTIFICATES_PATH"))
		for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
			if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: node, KeyUsages: []x509.ExtKeyUsage{usage}}); err != nil {
				t.Errorf("%s: %v", node, err)
			}
		}
		if len(mounts) != 3 {
			t.Errorf("%s receives more than its certificate, its key and the roots: %v", node, s.Volumes)
		}
	}
}

// runSecretsScript returns the directory in which secrets.sh has run. The test binary serves as
// the command shardy; see TestMain.
func runSecretsScript(t *testing.T, docs string, hosts ...string) string {
	dir := t.TempDir()
	self, err := os.Executable()
	if err == nil {
		err = os.Symlink(self, filepath.Join(dir, "shardy"))
	}
	if err != nil {
		t.Fatal(err)
	}
	run := exec.CommandContext(t.Context(), filepath.Join(docs, "secrets.sh"), hosts...)
	run.Dir, run.Env = dir, append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "XDG_CONFIG_HOME="+dir)
	if out, err := run.CombinedOutput(); err != nil {
		t.Fatalf("secrets.sh: %v\n%s", err, out)
	}
	return dir
}

// selfSignedRoots loads a directory, in which every file must be a self-signed certificate.
func selfSignedRoots(t *testing.T, dir string) *x509.CertPool {
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	for _, e := range entries {
		block, _ := pem.Decode(fileContent(t, filepath.Join(dir, e.Name())))
		if block == nil {
			t.Fatalf("%s is among the roots, and is not a PEM file", e.Name())
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err == nil {
			err = c.CheckSignatureFrom(c)
		}
		if err != nil {
			t.Fatalf("%s is among the roots, and is not a self-signed certificate: %v", e.Name(), err)
		}
		roots.AddCert(c)
	}
	return roots
}

func fileContent(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
