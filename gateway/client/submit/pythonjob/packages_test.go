package pythonjob_test

import (
	"archive/zip"
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/submit/pythonjob"
)

// tree returns files whose contents are their names.
func tree(names string) fstest.MapFS {
	files := fstest.MapFS{}
	for name := range strings.FieldsSeq(names) {
		files[name] = &fstest.MapFile{Data: []byte(name)}
	}
	return files
}

func wheel(t testing.TB, names string) []byte {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	if err := w.AddFS(tree(names)); err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// enterProject changes to a new directory with packages of all kinds.
func enterProject(t *testing.T) {
	files := tree(`geo/__init__.py geo/data/zones.txt geo/__pycache__/x.pyc geo/.git/config geo/.env  space/a.py  one.py other/one.py
		deps/six.py deps/six-1.dist-info/METADATA  project/pyproject.toml  my-lib/a.py  empty/.keep  x.tar.gz  broken.whl
		fast/__init__.py fast/_c.cpython-313-x86_64-linux-gnu.so  site/dates/__init__.py`)
	files["site/python_dates-2.dist-info/METADATA"] = &fstest.MapFile{Data: []byte("Name: python-dates\n")}
	files["site/python_dates-2.dist-info/RECORD"] = &fstest.MapFile{Data: []byte("dates/__init__.py,,\npython_dates-2.dist-info/RECORD,,\n../bin/dates,,\n")}
	for name, requirements := range map[string]string{"report": "python-dates>=2\nRequires-Dist: numpy\nRequires-Dist: pytest; extra == 'test'", "needy": "absent"} {
		files["site/"+name+".py"] = &fstest.MapFile{}
		files["site/"+name+"-1.dist-info/METADATA"] = &fstest.MapFile{Data: []byte("Name: " + name + "\nRequires-Dist: " + requirements + "\n")}
	}
	files["pure.whl"] = &fstest.MapFile{Data: wheel(t, "p/__init__.py p-1.dist-info/METADATA p-1.data/purelib/q.py")}
	files["native.whl"] = &fstest.MapFile{Data: wheel(t, "n/__init__.py n/core.pyd")}
	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	t.Setenv("PYTHONPATH", filepath.Join(dir, "site"))
}

// add returns the names of the files that the packages have, or the error.
func add(t *testing.T, packages string) string {
	site := pythonjob.Site{Provided: []string{"numpy"}}
	for p := range strings.FieldsSeq(packages) {
		if err := site.Add(t.Context(), p); err != nil {
			return err.Error()
		}
	}
	var names []string
	for _, f := range site.Files() {
		names = append(names, f.Name)
	}
	return strings.Join(names, " ")
}

func TestPackagesAreReadFromPaths(t *testing.T) {
	enterProject(t)
	for packages, want := range map[string]string{
		"geo/ ./geo":   "geo/__init__.py geo/data/zones.txt",
		"space one.py": "one.py space/a.py",
		"deps":         "six-1.dist-info/METADATA six.py",
		"pure.whl":     "p-1.dist-info/METADATA p/__init__.py q.py",
	} {
		if got := add(t, packages); got != want {
			t.Errorf("%s: got %q, want %q", packages, got, want)
		}
	}
}

func TestUnusablePackagesAreRefusedWithTheCause(t *testing.T) {
	enterProject(t)
	for packages, want := range map[string]string{
		"fast":                "fast/_c.cpython-313-x86_64-linux-gnu.so is native code",
		"native.whl":          "n/core.pyd is native code",
		"broken.whl":          "is not a wheel",
		"x.tar.gz":            "neither a directory, a .py file nor a wheel",
		"project":             "is a project",
		"my-lib":              "cannot be imported",
		"empty":               "has no files",
		"one.py other/one.py": "another package has a different one.py",
		"missing.py":          "missing.py",
	} {
		if got := add(t, packages); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", packages, got, want)
		}
	}
}

func TestInstalledPackagesAreFoundByName(t *testing.T) {
	soaktest.SkipShort(t)
	soaktest.Need(t, soaktest.Programs("python3"))
	enterProject(t)
	for name, want := range map[string]string{
		"dates":        "dates/__init__.py",
		"python-dates": "dates/__init__.py python_dates-2.dist-info/METADATA python_dates-2.dist-info/RECORD",
		"report":       "dates/__init__.py python_dates-2.dist-info/METADATA python_dates-2.dist-info/RECORD report.py",
	} {
		if got := add(t, name); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
	if got := add(t, "not_installed"); !strings.Contains(got, "has no such package") {
		t.Errorf("got %q for a package that is not installed", got)
	}
	if got := add(t, "needy"); !strings.Contains(got, "needy requires absent, which is not installed") {
		t.Errorf("got %q for a package whose requirement is not installed", got)
	}
}

// FuzzWheel checks that no wheel gives a file whose name leaves the import path.
func FuzzWheel(f *testing.F) {
	f.Add(wheel(f, "p/__init__.py p-1.data/purelib/q.py"))
	f.Add(bytes.ReplaceAll(wheel(f, "xx/p.py"), []byte("xx/"), []byte("../")))
	f.Fuzz(func(t *testing.T, data []byte) {
		file := filepath.Join(t.TempDir(), "p.whl")
		if err := os.WriteFile(file, data, 0o600); err != nil {
			t.Fatal(err)
		}
		var site pythonjob.Site
		_ = site.Add(t.Context(), file) // The files that were read before an error must be valid too.
		for _, f := range site.Files() {
			if !fs.ValidPath(f.Name) {
				t.Errorf("got the file %q", f.Name)
			}
		}
	})
}

func TestOwnFilesBesideInstalledPackagesAreNotInstalled(t *testing.T) {
	enterProject(t)
	var site pythonjob.Site
	if err := site.Add(t.Context(), "site"); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"dates/__init__.py": true, "report.py": false} {
		if got := site.IsInstalled(name); got != want {
			t.Errorf("IsInstalled(%q) is %t, want %t", name, got, want)
		}
	}
}

func TestWheelReadsOnlyItsOwnCredentialFiles(t *testing.T) {
	enterProject(t)
	var site pythonjob.Site
	if err := errors.Join(site.Add(t.Context(), "pure.whl"), site.Add(t.Context(), "geo")); err != nil {
		t.Fatal(err)
	}
	files := site.Files()
	for i, f := range files {
		switch f.Name {
		case "p/__init__.py":
			files[i].Data = []byte("settings(__file__)")
		case "q.py", "geo/data/zones.txt":
			files[i].Name += ".ini"
			files[i].Data = []byte("password = tiger\n")
		}
	}
	d := pythonjob.Disclose(pythonjob.Script{}, files, site.IsInstalled)
	if !slices.Equal(d.Withheld, []string{"geo/data/zones.txt.ini"}) || len(d.Credentials) != 1 {
		t.Errorf("withheld %q, and sent %q", d.Withheld, d.Credentials)
	}
}
