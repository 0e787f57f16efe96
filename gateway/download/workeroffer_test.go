package download

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const linux = "shardy-worker_1.2.3_linux_amd64.tar.gz"

func line(name, content string) string {
	return fmt.Sprintf("%x  %s\n", sha256.Sum256([]byte(content)), name)
}

func open(t *testing.T, checksums string) (*WorkerRelease, error) {
	t.Helper()
	dir := t.TempDir()
	for name, content := range map[string]string{checksumFile: checksums, linux: "worker", "other.deb": "other"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return OpenWorkerRelease(dir, true)
}

func TestBadReleasesAreRefused(t *testing.T) {
	for want, checksums := range map[string]string{
		"does not match":    line(linux, "another worker"),
		"no archive":        line("other.deb", "other"),
		"line 2: want":      line(linux, "worker") + "text",
		"a second worker":   line(linux, "worker") + line(linux, "worker"),
		"is not the name":   line("shardy-worker_/../x_linux_amd64.zip", ""),
		"windows_amd64.zip": line("shardy-worker_1_windows_amd64.zip", "missing"),
	} {
		if _, err := open(t, checksums); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestOnlyWorkerArchivesAreOffered(t *testing.T) {
	rel, err := open(t, line(linux, "worker")+line("other.deb", "other"))
	if err != nil {
		t.Fatal(err)
	}
	get := func(path string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		rel.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		return w
	}
	offers := rel.Offers(&http.Request{Host: "shardy.example"})
	if len(offers) != 1 || !strings.HasSuffix(offers[0].Command, "--server 'https://shardy.example'") {
		t.Fatalf("offers: %+v", offers)
	}
	if got := rel.Offers(&http.Request{Host: "a';b"}); got != nil {
		t.Errorf("a host with a quote reached a command: %+v", got)
	}
	if got := get(WorkerPath + "other.deb").Code; got != http.StatusNotFound {
		t.Errorf("another file: status %d", got)
	}
	for range maxDownloads {
		if got := get(offers[0].URL).Body.String(); got != "worker" {
			t.Fatalf("downloaded %q", got)
		}
		rel.downloads <- struct{}{}
	}
	if got := get(offers[0].URL).Code; got != http.StatusServiceUnavailable {
		t.Errorf("beyond the limit: status %d", got)
	}
}

func FuzzParseChecksums(f *testing.F) {
	f.Add(line(linux, "worker"))
	f.Fuzz(func(t *testing.T, text string) {
		archives, _ := parseChecksums(text)
		for _, a := range archives {
			if strings.ContainsAny(a.name+a.sum, "/\\'\"$`;&| \n") {
				t.Errorf("accepted %+v", a)
			}
		}
	})
}
