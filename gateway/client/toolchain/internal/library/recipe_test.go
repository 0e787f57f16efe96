package library

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"
)

func TestRecipesAreCompleteAndDistinct(t *testing.T) {
	for _, r := range All() {
		for _, name := range []string{"sources.txt", "build.sh", "test.sh"} {
			if _, err := fs.Stat(r.files(), name); err != nil {
				t.Errorf("%s: %v", r.Name, err)
			}
		}
		if r.Title == "" || r.Version == "" || r.Licence == "" {
			t.Errorf("%s lacks a title, a version or a licence", r.Name)
		}
		for _, name := range r.Links {
			if found, _ := WithLink(name); found.Name != r.Name || CheckLink(name) != nil {
				t.Errorf("-l%s of %s leads to %s: %v", name, r.Name, found.Name, CheckLink(name))
			}
		}
		for _, name := range r.Headers {
			if found, _ := WithHeader(name); found.Name != r.Name {
				t.Errorf("the header %s of %s leads to %s", name, r.Name, found.Name)
			}
		}
		r.WithNeeds() // It panics on an unknown name, and does not end on a cycle.
	}
}

func TestHeaderMatchesWholeNames(t *testing.T) {
	for path, want := range map[string]string{"gsl/gsl_rng.h": "gsl", "gsl": "gsl", "gslice.h": "", "gmp.hpp": "", "my/gmp.h": ""} {
		if r, _ := WithHeader(path); r.Name != want {
			t.Errorf("%s leads to %q, want %q", path, r.Name, want)
		}
	}
}

func TestRecipeGetsOnlyWhatItNeeds(t *testing.T) {
	t.Setenv(buildingVariable, "boost-iostreams")
	reached := errors.New("the library was accepted")
	store := Store{Dir: t.TempDir(), Compiler: func(Recipe) (string, error) { return "", reached }}
	for name, want := range map[string]bool{"bzip2": true, "gsl": false, "boost-iostreams": false} {
		if _, err := store.Get(t.Context(), must(Named(name))); errors.Is(err, reached) != want {
			t.Errorf("%s gives %v", name, err)
		}
	}
}

func TestManualListsEveryCopyleftLicence(t *testing.T) {
	manual, err := os.ReadFile("../../../../../docs/how-to/libraries.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range All() {
		if r.Copyleft && !strings.Contains(string(manual), r.Licence) {
			t.Errorf("the manual does not name the licence of %s", r.Name)
		}
	}
}
