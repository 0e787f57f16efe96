package split

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"
	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// recordKinds generate record i of the inputs for which content-defined boundaries are hardest or most common.
var recordKinds = map[string]func(r *rand.Rand, i int) string{
	"seq": func(_ *rand.Rand, i int) string { return fmt.Sprintln(i) },
	"log": func(r *rand.Rand, i int) string {
		return fmt.Sprintf("10.0.0.%d [%d] GET /page/%d 200 Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/128.0\n", r.IntN(9), i/50, r.IntN(20))
	},
	"two values":  func(r *rand.Rand, _ int) string { return []string{"yes\n", "no\n"}[r.IntN(2)] },
	"sorted runs": func(_ *rand.Rand, i int) string { return fmt.Sprintln("word", i/40) },
	"one value":   func(*rand.Rand, int) string { return "the same\n" },
	"quoted": func(r *rand.Rand, i int) string {
		return fmt.Sprintf("%d,\"a\n%s\"\n", i, strings.Repeat("b", r.IntN(30)))
	},
}

func generate(kind string, n int) []string {
	r, records := rand.New(rand.NewPCG(1, 2)), make([]string, n)
	for i := range records {
		records[i] = recordKinds[kind](r, i)
	}
	return records
}

func cutRecords(t testing.TB, kind string, records []string, size int) []string {
	t.Helper()
	text, o := strings.Join(records, ""), asLines
	if kind == "quoted" {
		text, o = "id,text\n"+text, asCSV
	}
	chunks, _, err := cut(text, size, o)
	if err != nil {
		t.Fatal(err)
	}
	return chunks
}

// edit changes, inserts or deletes record i.
func edit(r *rand.Rand, records []string, i int) []string {
	other := []string{fmt.Sprintf("%d,edited\n", r.Uint32())}
	return slices.Concat(records[:i], [][]string{other, {other[0], records[i]}, nil}[r.IntN(3)], records[i+1:])
}

// TestEditsAreLocal counts the new chunks after one edit. A random record is rarely near a
// boundary, so it also edits the last record of each chunk, which is the worst case.
func TestEditsAreLocal(t *testing.T) {
	soaktest.SkipShort(t)
	const edits = 100
	for kind := range recordKinds {
		records := generate(kind, 10_000)
		size := len(strings.Join(records, "")) / 16
		before := cutRecords(t, kind, records, size)
		r := rand.New(rand.NewPCG(3, 4))
		newChunks := func(i int) int {
			after := cutRecords(t, kind, edit(r, records, i), size)
			return len(slices.DeleteFunc(after, func(c string) bool { return slices.Contains(before, c) }))
		}
		var random, worst []int
		for range edits {
			random = append(random, newChunks(r.IntN(len(records))))
		}
		end := 0
		for _, chunk := range before {
			for n := len(strings.TrimPrefix(chunk, "id,text\n")); n > 0; end++ {
				n -= len(records[end])
			}
			worst = append(worst, newChunks(end-1))
		}
		slices.Sort(random)
		slices.Sort(worst)
		if random[edits*9/10] > 2 || random[edits-1] > 4 || worst[len(worst)*3/4] > 3 || worst[len(worst)-1] > 4 {
			t.Errorf("%s: new chunks after random edits: %v; after edits at boundaries: %v", kind, random, worst)
		}
	}
}

func TestSizesAreBounded(t *testing.T) {
	const size = 8000
	for kind := range recordKinds {
		chunks := cutRecords(t, kind, generate(kind, 20_000), size)
		for i, chunk := range chunks {
			if len(chunk) > size || len(chunk) < size/radiiPerChunk && i < len(chunks)-1 {
				t.Errorf("%s: chunk %d has %d bytes", kind, i, len(chunk))
			}
		}
	}
}

func TestAutomaticSize(t *testing.T) {
	for kind := range recordKinds {
		for _, c := range []struct{ records, least, most int }{{1, 1, 1}, {24, 1, 1}, {1000, 16, 64}, {30_000, 16, 100}} {
			if kind == "one value" && c.records == 1000 {
				c.most = 100 // Equal ranks give the smallest chunks.
			}
			if n := len(cutRecords(t, kind, generate(kind, c.records), 0)); n < c.least || n > c.most {
				t.Errorf("%s: %d records make %d chunks, want %d to %d", kind, c.records, n, c.least, c.most)
			}
		}
	}
	if n := len(cutRecords(t, "seq", generate("seq", fewLines), 0)); n != 1 {
		t.Errorf("%d lines make %d chunks", fewLines, n)
	}
	if n := len(cutRecords(t, "", slices.Repeat([]string{strings.Repeat("x", 100_000) + "\n"}, 20), 0)); n != 20 {
		t.Errorf("20 long lines make %d chunks", n)
	}
}

// sizes returns the sizes of the chunks of a text.
func sizes(t testing.TB, text string, o Options, offset int64) (all []int) {
	t.Helper()
	o.MaxChunk = 16 << 20
	s, err := NewScanner(strings.NewReader(text), o)
	if err != nil {
		t.Fatal(err)
	}
	s.offset += offset
	for {
		records, err := s.Next()
		if errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		all = append(all, len(records))
	}
}

func TestLargeInput(t *testing.T) {
	text := strings.Join(generate("log", 150_000), "")
	got := sizes(t, text, Options{Length: int64(len(text))}, 0)
	if mean := len(text) / len(got); mean < 380<<10 || mean > 600<<10 {
		t.Errorf("the chunks average %d bytes", mean)
	}
	if unknown := sizes(t, text, Options{}, 0); !slices.Equal(got, unknown) {
		t.Errorf("the sizes are %v, but %v if the length is unknown", got, unknown)
	}
	if late := sizes(t, text, Options{}, 200<<30); len(late) > len(got)/2 {
		t.Errorf("after 200 GiB, the text makes %d chunks; at the start, %d", len(late), len(got))
	}
}

// TestBoundariesAreStable fails if a change moves the boundaries, which would keep users from
// reusing their verdicts after an upgrade.
func TestBoundariesAreStable(t *testing.T) {
	text := strings.Join(generate("seq", 100_000), "")
	got := sizes(t, text, Options{Length: int64(len(text))}, 0)
	if sum := xxhash.Sum64String(fmt.Sprint(got)); sum != 0x9e198ad9a1520601 {
		t.Errorf("the sizes %v have the hash %#x", got, sum)
	}
}

// TestCountsAndLineNumbers checks both ways of cutting against the records that the text was made from.
func TestCountsAndLineNumbers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		records := rapid.SliceOfN(rapid.SampledFrom([]string{"\n", "1,2\n", "33,44\r\n", "5,\"x\n\ny\"\n"}), 1, 80).Draw(t, "records")
		text := "title\na,b\n" + strings.Join(records, "")
		o := Options{
			MaxChunk: 1000, CSV: true, HeaderLine: 2, Length: int64(len(text)),
			Records: rapid.IntRange(0, 30).Draw(t, "count"), Size: rapid.IntRange(0, 200).Draw(t, "size"),
		}
		if rapid.Bool().Draw(t, "by content") {
			o.Records = 0
		}
		s, err := NewScanner(strings.NewReader(text), o)
		for err == nil {
			if want := 1 + strings.Count(text[:s.Offset()], "\n"); s.Line() != want {
				t.Fatalf("offset %d is on line %d, want %d", s.Offset(), s.Line(), want)
			}
			var chunk []byte
			if chunk, err = s.Next(); err != nil {
				break
			}
			n := 0
			for size := 0; size < len(chunk); n++ {
				size += len(records[n])
			}
			if string(chunk) != strings.Join(records[:n], "") || o.Records > 0 && n != min(o.Records, len(records)) ||
				o.Records == 0 && o.Size > 0 && n > 1 && len(s.Chunk(chunk)) > o.Size {
				t.Fatalf("chunk %q of %q", chunk, records)
			}
			records = records[n:]
		}
		if !errors.Is(err, io.EOF) || len(records) > 0 {
			t.Fatalf("%q are left: %v", records, err)
		}
	})
}

// TestPlainLinesRankLikeRecords checks that a line's rank does not depend on how it was scanned.
func TestPlainLinesRankLikeRecords(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		lines := rapid.SliceOf(rapid.StringMatching(`[a\t\v\x{8a}é]{0,18}\n`)).Draw(t, "lines")
		var together, single search
		together.addLines([]byte(strings.Join(lines, "")))
		for _, line := range lines {
			single.add(record{len(line), 1}, hashRecord([]byte(line)))
		}
		if together != single {
			t.Fatalf("got %+v, want %+v", together, single)
		}
	})
}

func TestTooManyRecordsForChunk(t *testing.T) {
	_, _, err := cut("a\nb\nc\nlong\nlonger\n", 0, Options{Records: 3, MaxChunk: 10})
	if _, refused := errors.AsType[Error](err); !refused || !strings.Contains(err.Error(), "from line 4 on exceed") {
		t.Error(err)
	}
}

func BenchmarkScanner(b *testing.B) {
	for _, kind := range []string{"seq", "log", "quoted"} {
		text := strings.Join(generate(kind, 500_000), "")
		b.Run(kind, func(b *testing.B) {
			b.SetBytes(int64(len(text)))
			for b.Loop() {
				sizes(b, text, Options{CSV: kind == "quoted"}, 0)
			}
		})
	}
}
