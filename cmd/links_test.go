package cmd

import (
	"bytes"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

var (
	fenced  = regexp.MustCompile("(?ms)^```.*?^```$")
	heading = regexp.MustCompile(`(?m)^#+ (.+)$`)
	linked  = regexp.MustCompile(`\]\(([^)\s]+)\)|src="([^"]+)"`)
	dropped = regexp.MustCompile("[^a-z0-9 _-]")
	// manualReference matches a reference to a page of the manual in source code.
	manualReference = regexp.MustCompile(`\bdocs/[a-z/-]+\.(?:md|mjs)(?:#[a-z0-9-]+)?`)
)

// anchors returns the anchor names that GitHub generates for the headings of a page.
func anchors(page []byte) map[string]bool {
	all := make(map[string]bool)
	for _, h := range heading.FindAllSubmatch(fenced.ReplaceAll(page, nil), -1) {
		all[strings.ReplaceAll(dropped.ReplaceAllString(strings.ToLower(string(h[1])), ""), " ", "-")] = true
	}
	return all
}

// checkLink resolves a link relative to dir. It returns a description of the problem, or "" if the
// link is valid.
func checkLink(dir, link string) string {
	if strings.Contains(link, "://") {
		return ""
	}
	name, anchor, _ := strings.Cut(link, "#")
	target := filepath.Join("..", filepath.FromSlash(path.Join(dir, name)))
	if _, err := os.Stat(target); err != nil {
		return "there is no such file"
	}
	if anchor == "" {
		return ""
	}
	page, err := os.ReadFile(target)
	if err != nil {
		return err.Error()
	}
	if !anchors(page)[anchor] {
		return "there is no such heading"
	}
	return ""
}

// TestLinks checks that the index links to every page of the manual, that all relative links in
// the manual resolve, and that source code refers only to pages that exist.
func TestLinks(t *testing.T) {
	soaktest.SkipShort(t)
	pages, err := filepath.Glob("../docs/*/*.md")
	if err != nil || len(pages) < 10 {
		t.Fatalf("found %d pages: %v", len(pages), err)
	}
	pages = append(pages, "../docs/figures.md", "../docs/development.md")
	index, err := os.ReadFile("../docs/README.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range pages {
		link := strings.TrimPrefix(filepath.ToSlash(p), "../docs/")
		if !bytes.Contains(index, []byte("]("+link+")")) {
			t.Errorf("the index does not link to %s", p)
		}
	}
	others := []string{"../README.md", "../docs/README.md", "../cmd/shardy/JSON.md", "../cmd/shardy/examples/template/README.md"}
	for _, p := range append(pages, others...) {
		text, err := os.ReadFile(p)
		if err != nil {
			t.Fatal(err)
		}
		rel := filepath.ToSlash(strings.TrimPrefix(p, ".."+string(filepath.Separator)))
		for _, m := range linked.FindAllSubmatch(fenced.ReplaceAll(text, nil), -1) {
			link := string(m[1]) + string(m[2])
			dir := path.Dir(rel)
			if strings.HasPrefix(link, "#") {
				dir, link = ".", rel+link
			}
			if wrong := checkLink(dir, link); wrong != "" {
				t.Errorf("%s links to %s: %s", rel, link, wrong)
			}
		}
	}
	err = filepath.WalkDir("..", func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (d.Name() == "testdata" || strings.HasPrefix(d.Name(), ".") && d.Name() != "..") {
			return filepath.SkipDir
		}
		if ext := path.Ext(p); ext != ".go" && ext != ".proto" && ext != ".mjs" && ext != ".ts" && ext != ".yml" {
			return nil
		}
		text, err := os.ReadFile(p)
		if err != nil {
			return err
		}
		for _, m := range manualReference.FindAll(text, -1) {
			if wrong := checkLink(".", string(m)); wrong != "" {
				t.Errorf("%s refers to %s: %s", p, m, wrong)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
