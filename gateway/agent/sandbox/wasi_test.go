package sandbox

import (
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// This file compares the WASI host that module validation links into programs with the hosts of
// wazero and Node.

// Arguments of WASI calls.
const (
	rootFD, firstFD, closedFD = 3, 4, 77

	fromStart, fromHere, fromEnd = 0, 1, 2

	oCreate, oDirectory, oExclusive, oTruncate = 1, 2, 4, 8

	rightWrite = 1 << 6
	fileRights = 1<<0 | 1<<1 | 1<<2 | 1<<3 | 1<<4 | 1<<5 | 1<<7 | 1<<21 | 1<<27 // all rights needed to read a file
	dirRights  = 1<<13 | 1<<14 | 1<<15 | 1<<18 | 1<<21

	second = int64(1e9)
)

func openAt(fd int, path string, how, rights int) wasiCall {
	return do("path_open", fd, 1, path, how, rights, fileRights, 0, outAt)
}

func openFile(path string) wasiCall { return openAt(rootFD, path, 0, fileRights) }
func openDir(path string) wasiCall  { return openAt(rootFD, path, oDirectory, dirRights) }
func statPath(path string) wasiCall { return do("path_filestat_get", rootFD, 1, path, bufAt) }
func read(fd, n int) wasiCall       { return do("fd_read", fd, words(bufAt, n), 1, outAt) }
func write(fd int, s string) wasiCall {
	return do("fd_write", fd, written(s), outAt)
}

func pread(fd, n int, at int64) wasiCall { return do("fd_pread", fd, words(bufAt, n), 1, at, outAt) }

func seek(fd int, by int64, whence int) wasiCall {
	return do("fd_seek", fd, by, whence, outAt)
}

// subscription is an argument of poll. Its kind is 0 for a clock, 1 for reading and 2 for writing.
type subscription struct {
	kind, id int
	timeout  int64
	absolute int
}

func poll(all ...subscription) wasiCall {
	var in []byte
	for i, s := range all {
		in = append(in, words(i+1, 0, s.kind, 0, s.id, 0, int(s.timeout), int(s.timeout>>32), 0, 0, s.absolute, 0)...)
	}
	return do("poll_oneoff", in, bufAt, len(all), outAt)
}

func calls(c ...wasiCall) []wasiCall { return c }

// likeWazero lists the scenarios in which the linked host must answer exactly as wazero's host does.
var likeWazero = map[string][]wasiCall{
	"arguments":   {do("args_sizes_get", outAt, bufAt), do("args_get", bufAt, bufAt+16)},
	"environment": {do("environ_sizes_get", outAt, bufAt), do("environ_get", bufAt, bufAt+16)},
	"clocks": {
		do("clock_res_get", 0, outAt), do("clock_res_get", 1, outAt), do("clock_res_get", 9, outAt),
		do("clock_time_get", 0, 0, outAt), do("clock_time_get", 9, 0, outAt),
	},
	"random numbers": {do("random_get", outAt, 8), do("random_get", outAt, 0)},
	"yield":          {do("sched_yield")},
	"signal":         {do("proc_raise", 2)},
	"exit":           {write(1, "out"), do("proc_exit", 0), write(1, "late")},
	"failure":        {write(2, "why"), do("proc_exit", 3), write(2, "late")},
	"output":         {write(1, "a"), write(2, "b"), write(1, ""), write(1, "c"), do("fd_write", 1, 0, 0, outAt)},
	"input":          {read(0, 4), read(0, 0), do("fd_read", 0, words(bufAt, 2, bufAt+4, 9), 2, outAt), read(0, 4)},
	"preopens": {
		do("fd_prestat_get", rootFD, bufAt), do("fd_prestat_dir_name", rootFD, bufAt, 1), do("fd_prestat_get", firstFD, bufAt),
		do("fd_prestat_dir_name", firstFD, bufAt, 1), openDir("."), do("fd_prestat_get", firstFD, bufAt),
	},
	"read": {
		openFile("data/a"), read(firstFD, 5), pread(firstFD, 20, 6), read(firstFD, 20), read(firstFD, 1), pread(firstFD, 1, 1<<40),
		openFile("data/empty"), read(firstFD+1, 1),
	},
	"seek": {
		openFile("data/a"), seek(firstFD, -5, fromEnd), read(firstFD, 2), seek(firstFD, -3, fromHere), do("fd_tell", firstFD, outAt),
		seek(firstFD, -1, fromStart), seek(firstFD, -12, fromEnd), seek(firstFD, 0, 3), read(firstFD, 3),
	},
	"seek past the end": {
		openFile("data/a"), seek(firstFD, 1000, fromStart), read(firstFD, 1), do("fd_tell", firstFD, outAt), seek(firstFD, 1<<32, fromEnd),
		read(firstFD, 1), seek(firstFD, math.MaxInt64, fromHere), seek(firstFD, -1<<32-5, fromHere), read(firstFD, 9),
	},
	"file status": {
		openFile("data/a"), do("fd_filestat_get", firstFD, bufAt), do("fd_fdstat_get", firstFD, bufAt), do("fd_filestat_get", rootFD, bufAt),
		do("fd_fdstat_get", rootFD, bufAt), statPath("data/a"), statPath("data"), statPath("data/"), statPath("."), statPath("data/b"),
	},
	"rights":            {do("fd_fdstat_set_rights", 0, 0, 0)},
	"advice":            {openFile("data/a"), do("fd_advise", firstFD, 0, 5, 1), do("fd_advise", firstFD, 0, 5, 6)},
	"close":             {openFile("data/a"), do("fd_close", firstFD), read(firstFD, 1), do("fd_close", firstFD), openFile("data/a"), read(firstFD, 1)},
	"close input":       {do("fd_close", 0), read(0, 1), openFile("data/a"), read(0, 5)},
	"close output":      {write(1, "a"), do("fd_close", 1), write(1, "b")},
	"close a preopen":   {do("fd_close", rootFD), do("fd_prestat_get", rootFD, bufAt), openFile("data/a")},
	"renumber":          {openFile("data/a"), openFile("data/empty"), read(firstFD, 6), do("fd_renumber", firstFD, firstFD+1), read(firstFD+1, 9), read(firstFD, 1)},
	"wrong direction":   {openFile("data/a"), write(firstFD, "x"), write(0, "x")},
	"directory as file": {read(rootFD, 1), pread(rootFD, 1, 0), seek(rootFD, 0, fromHere), do("fd_tell", rootFD, outAt)},
	"paths":             {openFile("data/./a"), openFile("data//a"), openFile("data/../data/a"), openDir("data/"), openAt(firstFD+3, "a", 0, fileRights), openFile("data/b"), openFile("b/a")},
	"file as directory": {
		openFile("data/a"), openFile("data/a/"), openFile("data/a/b"), openDir("data/a"), statPath("data/a/"), statPath("data/a/b"),
		openAt(firstFD, "a", 0, fileRights),
	},
	"long name": {openFile(strings.Repeat("x", 256)), openFile(strings.Repeat("x", 255))},
	"links":     {do("path_readlink", rootFD, "data/a", bufAt, 99, outAt), do("path_readlink", rootFD, "data/b", bufAt, 99, outAt)},
	"closed descriptor": {
		read(closedFD, 1), pread(closedFD, 1, 0), write(closedFD, "x"), seek(closedFD, 0, fromStart), do("fd_tell", closedFD, outAt),
		do("fd_advise", closedFD, 0, 0, 0), do("fd_close", closedFD), do("fd_sync", closedFD), do("fd_datasync", closedFD),
		do("fd_fdstat_get", closedFD, bufAt), do("fd_fdstat_set_flags", closedFD, 0), do("fd_filestat_get", closedFD, bufAt),
		do("fd_readdir", closedFD, bufAt, 200, 0, outAt), do("fd_renumber", closedFD, 0), openAt(closedFD, "data/a", 0, fileRights),
		do("path_filestat_get", closedFD, 1, "data", bufAt), do("path_readlink", closedFD, "data", bufAt, 9, outAt), read(-1, 1), read(1<<20, 1),
	},
	"changes to directories": {
		do("path_create_directory", rootFD, "data/new"), do("path_remove_directory", rootFD, "data"), do("path_unlink_file", rootFD, "data/a"),
		do("path_rename", rootFD, "data/a", rootFD, "b"),
		do("path_filestat_set_times", rootFD, 1, "data/a", 0, 0, 1),
	},
	"sleep":        {poll(subscription{id: 1, timeout: 1000})},
	"invalid poll": {poll(), poll(subscription{kind: 3})},
	"poll closed":  {poll(subscription{kind: 1, id: closedFD})},
}

// likeNode lists the scenarios in which wazero's host departs from POSIX or lacks a feature. The linked host must answer
// exactly as Node's host does.
var likeNode = map[string][]wasiCall{
	"other clocks":    {do("clock_time_get", 1, 0, outAt), do("clock_time_get", 2, 0, outAt), do("clock_time_get", 3, 0, outAt), do("clock_res_get", 2, outAt)},
	"reopen input":    {openFile("data/a"), do("fd_renumber", firstFD, 0), read(0, 5), read(firstFD, 1)},
	"redirect output": {do("fd_renumber", 2, 1), write(1, "a"), write(2, "b")},
	"renumber to itself or to a closed descriptor": {
		openFile("data/a"), do("fd_renumber", firstFD, firstFD), read(firstFD, 1), do("fd_renumber", firstFD, closedFD),
	},
	"sync": {openFile("data/a"), do("fd_sync", firstFD), do("fd_datasync", firstFD)},
	"input is a file": {
		seek(0, 4, fromStart), read(0, 2), pread(0, 3, 0), seek(0, 99, fromEnd), read(0, 1), pread(0, 1, -1),
		do("fd_filestat_get", 0, bufAt), do("fd_fdstat_get", 0, bufAt),
	},
	"list a directory": {
		openDir("data"), do("fd_readdir", firstFD, bufAt, 200, 0, outAt),
		do("fd_readdir", firstFD, bufAt, 24, 0, outAt), do("fd_prestat_dir_name", rootFD, bufAt, 9),
	},
	"open for writing": {
		openAt(rootFD, "data/a", oCreate|oExclusive, rightWrite), openAt(rootFD, "b/a", oCreate, rightWrite), openAt(rootFD, "data", 0, rightWrite),
		openAt(rootFD, "data/b", 0, rightWrite), openAt(rootFD, "data/a", oCreate, fileRights),
	},
	"only the earliest timer fires":  {poll(subscription{id: 1, timeout: 9 * second}, subscription{id: 1, timeout: 1000})},
	"a ready descriptor comes first": {poll(subscription{id: 1, timeout: 9 * second}, subscription{kind: 2, id: 1})},
}

// deliberate lists the scenarios in which the linked host differs from both others on purpose, by reason. [portable] lists the
// results that are never compared.
var deliberate = map[string]struct {
	calls []wasiCall
	want  string
}{
	"every change in /data fails as on a read-only file system": {
		calls(openAt(rootFD, "data/a", 0, rightWrite), openAt(rootFD, "data/b", oCreate, rightWrite), openAt(rootFD, "data/a", oTruncate, 0),
			openFile("data/a"), do("fd_allocate", firstFD, 0, 99), do("fd_filestat_set_size", firstFD, 0),
			do("fd_filestat_set_times", firstFD, 0, 0, 1), do("fd_pwrite", firstFD, written("x"), 0, outAt)),
		"EROFS; EROFS; EROFS; ok 4; EBADF; EBADF; EROFS; EBADF",
	},
	"the working directory has copies of the data files": {calls(list(rootFD)), "ok 136 [a:4 data:3 dev:3 empty:4 tmp:3]"},
	"nothing moves into or out of /data, and /tmp cannot be removed": {
		calls(create("tmp/a"), rename("tmp/a", "dev/a"), rename("tmp/a", "data/a"), rename("data/a", "tmp/b"), rename("tmp", "tmp/d"), rmdir("tmp"), unlink("dev/null")),
		"ok 4; EROFS; EROFS; EROFS; EROFS; EROFS; EROFS",
	},
	"there are no links": {
		calls(create("tmp/a"), do("path_link", rootFD, 0, "tmp/a", rootFD, "tmp/b"), do("path_symlink", "a", rootFD, "tmp/b")),
		"ok 4; ENOSYS; ENOSYS",
	},
	"/dev has the standard streams, which truncation does not affect": {
		calls(write(1, "a"), openAt(rootFD, "dev/stdout", oCreate|oTruncate, rightWrite), write(firstFD, "b"), write(1, "c"), pwrite(firstFD, "x", 0),
			truncate(firstFD, 0), openAt(rootFD, "dev/stderr", oCreate|oTruncate, readWrite), write(firstFD+1, "d"), read(firstFD+1, 1),
			openAt(rootFD, "dev/stdin", oCreate|oTruncate, readWrite), write(firstFD+2, "x"), read(firstFD+2, 99)),
		`ok 1; ok 4; ok 1; ok 1; ESPIPE; EINVAL; ok 5; ok 1; EBADF; ok 6; EBADF; ok 9 "the chunk"; stdout "abc" stderr "d" status 0`,
	},
	"/dev/null discards everything": {
		calls(openAt(rootFD, "dev/null", oCreate|oTruncate, readWrite), write(firstFD, "abc"), pread(firstFD, 9, 0), statPath("dev/null")),
		"ok 4; ok 3; ok 0; ok type 2 size 0",
	},
	"a job has no network": {
		calls(do("sock_accept", 0, 0, outAt), do("sock_recv", 0, words(bufAt, 1), 1, 0, outAt, outAt+4), do("sock_send", 1, written("x"), 0, outAt),
			do("sock_shutdown", 1, 1)),
		"ENOSYS; ENOSYS; ENOSYS; ENOSYS",
	},
	"there is nothing outside the root to escape to, so paths resolve as in POSIX": {
		calls(openDir(".."), openFile("/data/a"), openFile("../data/a"), openFile(""), statPath(""), openFile("b/../data/a")),
		"ok 4; ok 5; ok 6; ENOENT; ENOENT; ENOENT",
	},
	"standard output is never a terminal, and cannot be read or rewound": {
		calls(do("fd_fdstat_get", 1, bufAt), read(1, 1), seek(1, 0, fromHere)),
		"ok type 4 flags 0; EBADF; ESPIPE",
	},
	"the others disagree with each other, and the linked host follows POSIX": {
		calls(openFile("data/a"), do("fd_readdir", firstFD, bufAt, 200, 0, outAt), do("fd_prestat_dir_name", rootFD, bufAt, 0),
			do("fd_prestat_get", 0, bufAt), do("fd_fdstat_set_flags", firstFD, 4), do("fd_fdstat_get", firstFD, bufAt),
			poll(subscription{id: 1, timeout: second}, subscription{kind: 1, id: 0})),
		"ok 4; ENOTDIR; ENAMETOOLONG; EBADF; ok 0; ok type 4 flags 4; ok #2 type 1 errno 0",
	},
	"waiting takes no time, and moves the clock to the deadline": {
		calls(poll(subscription{id: 2, timeout: 3600 * second, absolute: 1}),
			poll(subscription{timeout: 1}, subscription{id: 2, timeout: 3600 * second, absolute: 1},
				subscription{id: 2, timeout: 3601 * second, absolute: 1})),
		"ok #1 type 0 errno 0; ok #2 type 0 errno 0",
	},
	"a pointer outside the memory traps, as the specification says": {
		calls(do("random_get", -8, 4)),
		`not reached; stdout "" stderr "" status -1`,
	},
	"there are 256 descriptors": {
		slices.Repeat(calls(openFile("data/a")), 253),
		"ok 254; ok 255; EMFILE",
	},
}

func compareHosts(t *testing.T, scenarios map[string][]wasiCall, other func(*testing.T, []byte) probeRun) {
	soaktest.SkipShort(t)
	t.Parallel()
	for name, calls := range scenarios {
		t.Run(name, func(t *testing.T) {
			probe := buildProbe(t, calls)
			if got, want := underLinkedHost(t, probe, probeInput).transcript(calls), other(t, probe).transcript(calls); got != want {
				t.Errorf("\nlinked host: %s\nother host:  %s", got, want)
			}
		})
	}
}

func TestWASIAgreesWithWazero(t *testing.T) { compareHosts(t, likeWazero, underWazero) }

func TestWASIAgreesWithNode(t *testing.T) { compareHosts(t, likeNode, underNode) }

func TestWASIDeliberateDifferences(t *testing.T) {
	for reason, d := range deliberate {
		if got := underLinkedHost(t, buildProbe(t, d.calls), probeInput).transcript(d.calls); !strings.HasSuffix(got, d.want) {
			t.Errorf("%s:\ngot  %s\nwant %s", reason, got, d.want)
		}
	}
}

func TestWASIScenariosCoverEveryFunction(t *testing.T) {
	all := slices.Concat(slices.Collect(maps.Values(likeWazero)), slices.Collect(maps.Values(likeNode)), slices.Collect(maps.Values(likeRealDirectory)))
	for _, d := range deliberate {
		all = append(all, d.calls)
	}
	missing := preview1(t)
	for _, c := range slices.Concat(all...) {
		delete(missing, c.name)
	}
	if len(missing) > 0 {
		t.Errorf("no scenario calls %v", slices.Sorted(maps.Keys(missing)))
	}
}

func TestRandomNumbersDependOnTheWholeChunk(t *testing.T) {
	probe := buildProbe(t, calls(do("random_get", outAt, 8), do("random_get", outAt, 8)))
	draw := func(chunk string) (first, next string) {
		memory := underLinkedHost(t, probe, chunk).memory
		return string(memory[recordsAt:][:8]), string(memory[recordsAt+recordBytes:][:8])
	}
	zeros := strings.Repeat("\x00", 8003)
	chunks := []string{"", "\x00", zeros, zeros[1:]}
	for _, at := range []int{0, 1024, 4000, 4001, 7999, 8000, 8002} {
		chunks = append(chunks, zeros[:at]+"\x80"+zeros[at+1:])
	}
	seen := map[string]bool{}
	for i, chunk := range chunks {
		first, next := draw(chunk)
		if seen[first] || first == next {
			t.Errorf("chunk %d repeats the numbers %x", i, first)
		}
		if again, _ := draw(chunk); again != first {
			t.Errorf("chunk %d got %x, then %x", i, first, again)
		}
		seen[first] = true
	}
}
