package browser

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/evanw/esbuild/pkg/api"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the scripts in static from src")

// bundle compiles a TypeScript entry point and its imports into one script.
func bundle(t *testing.T, options api.BuildOptions) []byte {
	t.Helper()
	options.Bundle, options.Target, options.Charset, options.LogLevel = true, api.ES2022, api.CharsetUTF8, api.LogLevelSilent
	options.TsconfigRaw = "{}" // keeps the output independent of the type checker's settings
	r := api.Build(options)
	for _, e := range append(r.Errors, r.Warnings...) {
		t.Errorf("%+v: %s", e.Location, e.Text)
	}
	if len(r.OutputFiles) != 1 {
		t.Fatalf("%d scripts, want 1", len(r.OutputFiles))
	}
	return r.OutputFiles[0].Contents
}

// TestBundle checks that the scripts in static are up to date with the TypeScript in src.
func TestBundle(t *testing.T) {
	for _, name := range []string{"page", "thread"} {
		got := bundle(t, api.BuildOptions{
			EntryPoints: []string{filepath.Join("src", name+".ts")}, Format: api.FormatIIFE,
			MinifySyntax: true, MinifyWhitespace: true, MinifyIdentifiers: true,
		})
		file := filepath.Join("static", name+".js")
		if *rewrite {
			if err := os.WriteFile(file, got, 0o644); err != nil {
				t.Fatal(err)
			}
			continue
		}
		if old, err := os.ReadFile(file); err != nil || !bytes.Equal(old, got) {
			t.Errorf("%s is out of date; run go test ./gateway/browser -run Bundle -rewrite (read error: %v)", file, err)
		}
	}
}
