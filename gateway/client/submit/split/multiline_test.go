package split

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

const molecule = "\n  program\n\n  1  0  0  0  0  0  0  0  0  0999 V2000\nM  END\n$$$$\n"

var layoutSamples = map[Layout][]string{
	FASTA:  {">a\nACGT\nAC\n\n", ">b >c\r\nGG\r\n"},
	FASTQ:  {"@a\nACGT\n+\n@III\n", "@b\nAC\nGT\n+b\n+I\n@I\n", "@empty\n\n+\n\n"},
	SDF:    {molecule, "water" + molecule},
	Marked: {"ID 1\n ID\n", "ID 2\n"},
}

func cutLayout(text string, o Options) (chunks []string, err error) {
	o.MaxChunk = 1 << 20
	o.RecordStart = "ID"
	s, err := NewScanner(strings.NewReader(text), o)
	for err == nil {
		var chunk []byte
		chunk, err = s.Next()
		if errors.Is(err, io.EOF) {
			return chunks, nil
		}
		chunks = append(chunks, string(chunk))
	}
	return nil, err
}

func TestRecordsStayWhole(t *testing.T) {
	soaktest.SkipShort(t)
	for layout, records := range layoutSamples {
		want := slices.Repeat(records, 2*sampleBytes/len(strings.Join(records, ""))) // The buffer is filled again.
		chunks, err := cutLayout(strings.Join(want, ""), Options{Layout: layout, Size: 200_000})
		var got []string
		for _, chunk := range chunks {
			single, _ := cutLayout(chunk, Options{Layout: layout, Records: 1})
			got = append(got, single...)
		}
		if len(chunks) < 10 || !slices.Equal(got, want) {
			t.Errorf("%s: got %d of %d records in %d chunks, %v", layout, len(got), len(want), len(chunks), err)
		}
	}
}

func TestBrokenRecordIsRefused(t *testing.T) {
	for text, layout := range map[string]Layout{"ACGT\n>a\n": FASTA, "@a\nACGT\n+\nII": FASTQ, "@a\nAC\n": FASTQ, "text\n": SDF} {
		if _, err := cutLayout(text, Options{Layout: layout}); err == nil || !strings.Contains(err.Error(), "on line 1") {
			t.Errorf("%q: got %v", text, err)
		}
	}
}

func TestLinesWarnOfRecords(t *testing.T) {
	notes := func(text string, lines int) string {
		s, err := NewScanner(strings.NewReader(text), Options{MaxChunk: 1000, Records: lines})
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(s.Notes(), "")
	}
	for _, layout := range []Layout{FASTA, FASTQ, SDF} {
		if got := notes(strings.Join(layoutSamples[layout], ""), 4); !strings.HasSuffix(got, "--split "+string(layout)) {
			t.Errorf("%s: got %q", layout, got)
		}
	}
	if got := notes(layoutSamples[FASTQ][0], 400) + notes("> a quotation\nand an answer\n", 0); got != "" {
		t.Error(got)
	}
}

func FuzzLayouts(f *testing.F) {
	for i, layout := range Layouts {
		f.Add(strings.Join(layoutSamples[layout], ""), uint8(i))
	}
	f.Fuzz(func(t *testing.T, text string, i uint8) {
		chunks, err := cutLayout(text, Options{Layout: Layouts[int(i)%len(Layouts)], Size: 16})
		if err == nil && strings.Join(chunks, "") != strings.TrimPrefix(text, "\ufeff") {
			t.Errorf("got %q", chunks)
		}
	})
}
