package logcopy

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/pebblelog"
)

func TestContentIsPackedInTheOrderOfTheEvents(t *testing.T) {
	log, err := pebblelog.Open(t.TempDir(), pebblelog.Options{Logger: quiet})
	must(t, err)
	defer log.Close()
	for _, from := range []Side{{Log: log, Name: "embedded"}, newSide("server", new(fault))} {
		x, to := newFixture(t, from), newSide("plain", new(fault))
		x.work(from)
		x.work(from)
		_, err := x.copy(from, to)
		must(t, err)
		var got [][]byte
		x.withStore(to, func(store *blobs.Store) {
			for b, err := range store.Packed(t.Context()) {
				must(t, err)
				got = append(got, b.Data())
			}
		})
		if !slices.EqualFunc(got, x.content, slices.Equal) {
			t.Errorf("from %s: the pack has %q", from.Name, got)
		}
	}
}

func (x *fixture) packFiles() []string {
	files, err := filepath.Glob(filepath.Join(x.bucket, "packs", "*", "*"))
	must(x.T, err)
	return files
}

func TestDamagedPackStopsACopyOnlyIfItsContentIsNeeded(t *testing.T) {
	for kind, damage := range map[string]func([]byte) []byte{
		"changed":   func(b []byte) []byte { return append(b[:len(b)-1], '!') },
		"truncated": func(b []byte) []byte { return b[:len(b)-1] },
	} {
		spoil := func(t *testing.T, file string) (intact []byte) {
			intact, err := os.ReadFile(file)
			must(t, errors.Join(err, os.WriteFile(file, damage(slices.Clone(intact)), 0o600)))
			return intact
		}
		t.Run(kind+" and unused", func(t *testing.T) {
			from, to := newSide("plain", new(fault)), newSide("embedded", new(fault))
			x := newFixture(t, from)
			used := x.packFiles()[0]
			x.withStore(from, func(store *blobs.Store) {
				must(t, store.PutAll(t.Context(), []events.Blob{events.NewBlob([]byte("a")), events.NewBlob([]byte("b"))}))
			})
			spoil(t, slices.DeleteFunc(x.packFiles(), func(f string) bool { return f == used })[0])
			if res, err := x.copy(from, to); err != nil || res.DamagedPacks != 1 {
				t.Fatal(res, err)
			}
			x.checkMoved(from, to)
		})
		t.Run(kind+" and still in the old log", func(t *testing.T) {
			local, remote := newSide("embedded", new(fault)), newSide("plain", new(fault))
			x := newFixture(t, local)
			_, err := x.copy(local, remote)
			must(t, err)
			spoil(t, x.packFiles()[0])
			_, err = x.copy(remote, local)
			must(t, err)
			x.checkMoved(remote, local)
		})
		t.Run(kind+" and needed", func(t *testing.T) {
			from, to := newSide("plain", new(fault)), newSide("embedded", new(fault))
			x := newFixture(t, from)
			file := x.packFiles()[0]
			intact := spoil(t, file)
			_, err := x.copy(from, to)
			if text := fmt.Sprint(err); !errors.Is(err, blobs.ErrCorrupt) || !strings.Contains(text, filepath.Base(file)) || !strings.Contains(text, "Restore") {
				t.Fatal(err)
			}
			must(t, os.WriteFile(file, intact, 0o600))
			_, err = x.copy(from, to)
			must(t, err)
			x.checkMoved(from, to)
		})
	}
}
