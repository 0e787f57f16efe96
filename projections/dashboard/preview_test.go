package dashboard

import (
	"bytes"
	"encoding/binary"
	"image"
	"image/color"
	"image/gif"
	"image/png"
	"math"
	"net/http"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// An output is shown as numbers of the job's element type, as text, as a re-encoded image, or as a
// hex dump.
func TestOutputPreviewFormats(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	img := image.NewPaletted(image.Rect(0, 0, 3, 2), color.Palette{color.White, color.Black})
	var gifFile bytes.Buffer
	if err := gif.Encode(&gifFile, img, nil); err != nil {
		t.Fatal(err)
	}
	gifFile.WriteString("<script>alert('trailing')</script>")
	floats := binary.LittleEndian.AppendUint64(nil, math.Float64bits(2.5))
	floats = binary.LittleEndian.AppendUint64(floats, math.Float64bits(math.Inf(-1)))
	for _, c := range []struct {
		name   string
		output []byte
		dtype  eventv1.ElementType
		want   []string
	}{
		{"signed", []byte{0xff, 0xfe, 7}, eventv1.ElementType_ELEMENT_TYPE_I8, []string{"-1 -2 7"}},
		{"floats", floats, eventv1.ElementType_ELEMENT_TYPE_F64, []string{"2.5 -Inf"}},
		{"many", make([]byte, 400), eventv1.ElementType_ELEMENT_TYPE_U32, []string{"The first 64 of 100 numbers."}},
		{"text", []byte("Grüße\n<b>bold</b>"), 0, []string{"Grüße <b>bold</b>"}},
		{"long text", bytes.Repeat([]byte("line\n"), 4000), 0, []string{"Only the start of the text is shown."}},
		{"bytes", []byte{0, 1, 2, 0xff}, 0, []string{"000000 00 01 02 ff", "...."}},
		{"nothing", nil, 0, []string{"no bytes"}},
		{"picture", gifFile.Bytes(), 0, []string{"A GIF file, re-encoded as PNG."}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newFixture(t, nil)
			w := s.sim
			w.output = func(actors.Task, *eventv1.JobSpec) []byte { return c.output }
			id := w.submit(func(spec *eventv1.JobSpec, _ *eventv1.JobPolicy) { spec.Output = &eventv1.OutputSpec{Dtype: c.dtype} })
			w.runAllTasks()
			expectAbsent(t, s.expectText(linkJob(id), c.want...), "<b>bold", "<script>alert")
			a := s.get(linkJob(id) + "/output.png")
			if c.name != "picture" {
				if a.status != http.StatusNotFound {
					t.Errorf("image of the %s output: status %d, want 404", c.name, a.status)
				}
				return
			}
			if size := decodePNG(t, a).Bounds().Size(); size != image.Pt(3, 2) || strings.Contains(a.body, "script") {
				t.Errorf("the image has size %v, or was not re-encoded", size)
			}
		})
	}
}

func TestOversizedImagesAreNotDecoded(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	if err := png.Encode(&b, image.NewGray(image.Rect(0, 0, 4096, 1025))); err != nil {
		t.Fatal(err)
	}
	if _, err := reencodeImage(b.Bytes()); err == nil {
		t.Error("an image of more than 4 Mi pixels was decoded")
	}
	claim := b.Bytes()
	binary.BigEndian.PutUint32(claim[16:], math.MaxInt32)
	binary.BigEndian.PutUint32(claim[20:], math.MaxInt32)
	if _, err := reencodeImage(claim); err == nil {
		t.Error("an image that claims 2^62 pixels was decoded")
	}
}

// FuzzPreview checks that the preview decoders handle arbitrary bytes within their limits.
func FuzzPreview(f *testing.F) {
	var b bytes.Buffer
	if err := png.Encode(&b, image.NewGray(image.Rect(0, 0, 2, 2))); err != nil {
		f.Fatal(err)
	}
	f.Add(b.Bytes(), uint8(0))
	f.Add([]byte("GIF89a\x02\x00\x02\x00\x80\x00\x00"), uint8(3))
	f.Add([]byte("text \xc3"), uint8(10))
	f.Fuzz(func(t *testing.T, data []byte, kind uint8) {
		if out, err := reencodeImage(data); err == nil {
			if img, err := png.Decode(bytes.NewReader(out)); err != nil || img.Bounds().Dx()*img.Bounds().Dy() > maxPixels {
				t.Fatalf("%d bytes were re-encoded as an invalid or oversized image: %v", len(data), err)
			}
		}
		if n := len(decodeNumbers(data, eventv1.ElementType(kind%16))); n > maxNumbers {
			t.Fatalf("%d numbers", n)
		}
		decodeText(data, kind%2 == 0)
		parseTile(data)
		if strings.Count(hexDump(data), "\n") > len(data)/16+1 {
			t.Fatal("the hex dump has too many lines")
		}
	})
}
