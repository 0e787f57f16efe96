package cmdline

import (
	"os"
	"path/filepath"
	"testing"
)

func TestResolve(t *testing.T) {
	base := t.TempDir()
	file := filepath.Join(base, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Chdir(base)
	for _, c := range []struct{ base, value, want string }{
		{base, "", filepath.Join(base, "shardy", "code")},
		{base, "none", ""},
		{base, "/given", "/given"},
		{base, "relative", filepath.Join(base, "relative")},
		{file, "", ""},
	} {
		t.Setenv("XDG_CACHE_HOME", c.base)
		if got := CacheDir(c.value, "code"); got != c.want {
			t.Errorf("Resolve(%q) below %s = %q, want %q", c.value, c.base, got, c.want)
		}
	}
}
