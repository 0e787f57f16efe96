package reload

import (
	"bytes"
	"crypto/tls"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdtest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// fixture is a watcher of a certificate, which begins with the common name "first".
type fixture struct {
	*testing.T
	*Watcher
	dir      string
	serving  string // common name of the certificate in force
	log      bytes.Buffer
	recorded []*eventv1.ConfigReloaded
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{T: t, dir: t.TempDir(), serving: "first"}
	cert, key := cmdtest.SelfSigned(t, f.serving, time.Now().Add(time.Hour))
	pair, err := tls.X509KeyPair(cert, key)
	f.must(err)
	source := Certificate("certificate", f.write("cert", cert), f.write("key", key), pair, func(next tls.Certificate) error {
		f.serving = next.Leaf.Subject.CommonName
		return nil
	})
	f.Watcher = New(slog.New(slog.NewTextHandler(&f.log, nil)), func(r *eventv1.ConfigReloaded) { f.recorded = append(f.recorded, r) }, source)
	f.LoadAll()
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) write(name string, data []byte) string {
	name = filepath.Join(f.dir, name)
	f.must(os.WriteFile(name, data, 0o600))
	return name
}

// expect polls several times, and checks the certificate in force and the errors that were logged so far.
func (f *fixture) expect(serving string, failed bool, errors int) {
	f.Helper()
	for range 5 {
		f.poll()
	}
	if got := strings.Count(f.log.String(), "level=ERROR"); f.serving != serving || f.Statuses()[0].Failed != failed || got != errors {
		f.Fatalf("serving %q with %v and %d errors, want %q, %v, %d\n%s", f.serving, f.Statuses(), got, serving, failed, errors, &f.log)
	}
}

func TestInvalidFilesKeepTheCertificate(t *testing.T) {
	f := newFixture(t)
	f.expect("first", false, 0)
	expires := time.Now().Add(2 * time.Hour).Truncate(time.Second)
	cert, key := cmdtest.SelfSigned(t, "second", expires)
	f.write("cert", cert)
	f.expect("first", true, 1) // It lacks its key.
	f.write("key", key)
	f.write("cert", slices.Concat(cert, cert[:100]))
	f.expect("first", true, 2) // Its chain is half written.
	f.must(os.Remove(filepath.Join(f.dir, "cert")))
	f.expect("first", true, 3)
	f.write("cert", cert)
	f.expect("second", false, 3)
	cert, key = cmdtest.SelfSigned(t, "expired", time.Now().Add(-time.Hour))
	f.write("cert", cert)
	f.write("key", key)
	f.expect("second", true, 4)
	if r := f.recorded; len(r) != 1 || r[0].File != "certificate" || r[0].Subject != "CN=second" || r[0].ExpiresUs != expires.UnixMicro() {
		t.Errorf("recorded %v", r)
	}
}

func TestLinksSwappedInTurnCauseNoError(t *testing.T) {
	f := newFixture(t)
	cert, key := cmdtest.SelfSigned(t, "second", time.Now().Add(time.Hour))
	for name, data := range map[string][]byte{"cert": cert, "key": key} {
		link := filepath.Join(f.dir, "link")
		if err := os.Symlink(f.write(name+"2", data), link); err != nil {
			t.Skip(err)
		}
		f.must(os.Rename(link, filepath.Join(f.dir, name)))
		f.poll()
	}
	f.expect("second", false, 0)
}

func TestSignalLoadsBeforeTheNextPoll(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	synctest.Test(t, func(t *testing.T) {
		start, loaded, signals := time.Now(), make(chan time.Duration, 1), make(chan os.Signal, 1)
		w := New(slog.New(slog.DiscardHandler), nil, Source{Files: []string{name}, Load: func() (*eventv1.ConfigReloaded, error) {
			loaded <- time.Since(start)
			return nil, nil
		}})
		go w.Run(t.Context(), signals)
		signals <- os.Interrupt
		if at := <-loaded; at != 0 {
			t.Errorf("loaded %s after the signal", at)
		}
		if err := os.WriteFile(name, []byte("new"), 0o600); err != nil {
			t.Fatal(err)
		}
		if at := <-loaded; at != 2*pollInterval {
			t.Errorf("loaded %s after the change", at)
		}
	})
}

func TestDiff(t *testing.T) {
	before, after := map[string]int{"kept": 1, "edited": 1, "gone": 1}, map[string]int{"kept": 1, "edited": 2}
	if d := Diff(before, before); d != nil {
		t.Errorf("equal sets differ: %v", d)
	}
	for i := range maxListed + 3 {
		after[strconv.Itoa(i)] = 1
	}
	d := Diff(before, after)
	if len(d.Added) != maxListed || d.Unlisted != 3 || !slices.Equal(d.Removed, []string{"gone"}) || !slices.Equal(d.Changed, []string{"edited"}) {
		t.Errorf("got %v", d)
	}
}

func FuzzParseCertificates(f *testing.F) {
	cert, key := cmdtest.SelfSigned(f, "seed", time.Now())
	f.Add(slices.Concat(key, cert, cert))
	f.Add(slices.Concat(cert, cert[:90]))
	f.Fuzz(func(t *testing.T, data []byte) {
		if all, err := parseCertificates(data); (err == nil) != (len(all) > 0) {
			t.Errorf("%d certificates and the error %v", len(all), err)
		}
	})
}
