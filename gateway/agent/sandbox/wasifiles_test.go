package sandbox

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// This file compares /tmp with a real directory behind wazero's host.

const (
	readWrite  = fileRights | rightWrite
	appendFlag = 1
)

func create(path string) wasiCall          { return openAt(rootFD, path, oCreate, readWrite) }
func mkdir(path string) wasiCall           { return do("path_create_directory", rootFD, path) }
func rmdir(path string) wasiCall           { return do("path_remove_directory", rootFD, path) }
func unlink(path string) wasiCall          { return do("path_unlink_file", rootFD, path) }
func rename(from, to string) wasiCall      { return do("path_rename", rootFD, from, rootFD, to) }
func truncate(fd int, size int64) wasiCall { return do("fd_filestat_set_size", fd, size) }
func list(fd int) wasiCall                 { return do("fd_readdir", fd, bufAt, 230, 0, outAt) }

func pwrite(fd int, s string, at int64) wasiCall { return do("fd_pwrite", fd, written(s), at, outAt) }

var likeRealDirectory = map[string][]wasiCall{
	"write and read": {
		create("tmp/a"), write(firstFD, "hello"), read(firstFD, 9), seek(firstFD, 1, fromStart), write(firstFD, "ipp"), read(firstFD, 9),
		pwrite(firstFD, "H", 0), do("fd_tell", firstFD, outAt), openFile("tmp/a"), read(firstFD+1, 9), write(firstFD+1, "x"), statPath("tmp/a"),
	},
	"gaps read as zeros": {
		create("tmp/a"), write(firstFD, "abcdef"), truncate(firstFD, 2), write(firstFD, "g"), pwrite(firstFD, "h", 9), truncate(firstFD, 12),
		do("fd_allocate", firstFD, 10, 5), do("fd_allocate", firstFD, 0, 1), pread(firstFD, 99, 0), truncate(firstFD, -1),
	},
	"append": {
		create("tmp/a"), write(firstFD, "abc"), do("path_open", rootFD, 1, "tmp/a", 0, readWrite, 0, appendFlag, outAt), write(firstFD+1, "d"),
		write(firstFD, "XYZ"), seek(firstFD+1, 0, fromStart), write(firstFD+1, "e"), do("fd_tell", firstFD+1, outAt), pread(firstFD, 9, 0),
	},
	"open flags": {
		create("tmp/a"), write(firstFD, "abc"), openAt(rootFD, "tmp/a", oCreate|oExclusive, readWrite), create("tmp/a"), statPath("tmp/a"),
		openAt(rootFD, "tmp/a", oTruncate, readWrite), pread(firstFD, 9, 0), create("tmp/b/c"), create("tmp/a/b"), create("tmp/b/"),
		openAt(rootFD, "tmp/b", oCreate|oDirectory, dirRights), openAt(rootFD, "tmp/a", 0, rightWrite), read(firstFD+3, 1),
		create("tmp/" + strings.Repeat("x", 255)), create("tmp/" + strings.Repeat("x", 256)),
	},
	"unlink while open": {
		create("tmp/a"), write(firstFD, "old"), unlink("tmp/a"), statPath("tmp/a"), create("tmp/a"), write(firstFD+1, "new"), write(firstFD, "er"),
		pread(firstFD, 9, 0), do("fd_close", firstFD), create("tmp/b"), pread(firstFD, 9, 0), pread(firstFD+1, 9, 0),
	},
	"directories": {
		mkdir("tmp/d"), mkdir("tmp/d"), mkdir("tmp/d/e/"), mkdir("tmp/x/y"), create("tmp/d/f"), mkdir("tmp/d/f"), openDir("tmp/d"), list(firstFD + 1),
		rmdir("tmp/d"), rmdir("tmp/d/f"), unlink("tmp/d/e"), unlink("tmp/d/f/"), do("path_unlink_file", firstFD+1, "f"), rmdir("tmp/d/e/"),
		rmdir("tmp/d"), rmdir("tmp/d"), openAt(firstFD+1, "g", oCreate, readWrite),
	},
	"rename": {
		create("tmp/a"), write(firstFD, "a"), create("tmp/b"), write(firstFD+1, "bb"), rename("tmp/a", "tmp/b"), statPath("tmp/a"), statPath("tmp/b"),
		pread(firstFD+1, 9, 0), rename("tmp/b", "tmp/b"), mkdir("tmp/d"), mkdir("tmp/e"), rename("tmp/b", "tmp/d"), rename("tmp/d", "tmp/b"),
		rename("tmp/b", "tmp/d/c"), rename("tmp/e", "tmp/d"), rename("tmp/d", "tmp/d/f"), rename("tmp/d", "tmp/e"), statPath("tmp/e/c"),
		rename("tmp/e/c", "tmp/e"), rename("tmp/x", "tmp/y"),
	},
	"times": {
		create("tmp/a"), do("fd_filestat_set_times", firstFD, 0, 0, 1), do("path_filestat_set_times", rootFD, 1, "tmp/a", 0, 0, 1),
		do("path_filestat_set_times", rootFD, 1, "tmp/b", 0, 0, 1),
	},
}

func TestWASIAgreesWithRealDirectory(t *testing.T) {
	compareHosts(t, likeRealDirectory, underWritableWazero)
}

// randomFileCalls returns calls that work on a few descriptors and paths, so that they often meet.
func randomFileCalls(rng *rand.Rand) (all []wasiCall) {
	path := func() string {
		var p strings.Builder
		p.WriteString("tmp")
		for range 1 + rng.IntN(5)/3 {
			p.WriteString("/" + string(rune('a'+rng.IntN(4))))
		}
		return p.String()
	}
	for len(all) < 340 {
		fd, at, text := firstFD+rng.IntN(5), rng.Int64N(90), strings.Repeat(string(rune('A'+rng.IntN(26))), 1+rng.IntN(30))
		choices := [][]wasiCall{
			{create(path())},
			{openAt(rootFD, path(), []int{0, oTruncate, oCreate | oTruncate, oCreate | oExclusive}[rng.IntN(4)], readWrite)},
			{do("fd_close", fd)},
			{do("fd_close", fd), create(path())},
			{write(fd, text)},
			{pwrite(fd, text, at)},
			{read(fd, len(text))},
			{pread(fd, 200, 0)},
			{seek(fd, at-20, rng.IntN(3))},
			{truncate(fd, at)},
			{do("fd_filestat_get", fd, bufAt)},
			{statPath(path())},
			{mkdir(path())},
			{rmdir(path())},
			{unlink(path())},
			{rename(path(), path())},
			{do("fd_close", firstFD), openDir([]string{"tmp", path()}[rng.IntN(2)]), list(firstFD), do("fd_close", firstFD)},
		}
		all = append(all, choices[rng.IntN(len(choices))]...)
	}
	return all
}

// wazeroDeparts recognises the two answers in which wazero's host departs from POSIX: it reports a
// file in the path of a new directory as missing, and renames a missing file to itself.
func wazeroDeparts(c wasiCall, linked, wazero string) bool {
	return c.name == "path_create_directory" && linked == "ENOTDIR" && wazero == "ENOENT" ||
		c.name == "path_rename" && c.args[1] == c.args[3] && (linked == "ENOENT" || linked == "ENOTDIR") && wazero == "ok 0"
}

func TestRandomFileCallsAgreeWithRealDirectory(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	seeds := 10
	if soaktest.Enabled() {
		seeds = 500
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			calls := randomFileCalls(rand.New(rand.NewPCG(uint64(seed), 0)))
			probe := buildProbe(t, calls)
			got, want := underLinkedHost(t, probe, probeInput).results(calls), underWritableWazero(t, probe).results(calls)
			for i, c := range calls {
				if got[i] != want[i] && !wazeroDeparts(c, got[i], want[i]) {
					t.Fatalf("call %d, %s%v: the linked host answers %s, and wazero's %s", i, c.name, c.args, got[i], want[i])
				}
			}
		})
	}
}
