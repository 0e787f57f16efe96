package cli

import (
	"bytes"
	"image"
	"image/color"
	"image/jpeg"
	"image/png"
	"os"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// linearNetwork maps [a, b] to [a + 10b, a - b].
var linearNetwork = onnxtest.Graph{
	Inputs: []onnxtest.Port{onnxtest.In("x", "batch", 2)}, Outputs: []onnxtest.Port{onnxtest.In("y", "batch", 2)},
	Nodes:   []onnxtest.Node{{Op: "MatMul", In: "x w", Out: "y"}},
	Weights: map[string]onnxtest.Tensor{"w": onnxtest.Floats([]int{2, 2}, 1, 1, 10, -1)},
}

// colorNetwork is a classifier that returns the mean of each colour channel.
var colorNetwork = onnxtest.Graph{
	Inputs: []onnxtest.Port{onnxtest.In("picture", 1, 3, 8, 8)}, Outputs: []onnxtest.Port{onnxtest.In("scores")},
	Nodes: []onnxtest.Node{{Op: "GlobalAveragePool", In: "picture", Out: "mean"}, {Op: "Flatten", In: "mean", Out: "scores"}},
}

// expect runs a command and checks its exit code and that its output contains want.
func (s *script) expect(t *testing.T, code int, want string, args ...string) {
	t.Helper()
	if got := s.shardy(args); got != code || !strings.Contains(s.out+s.err, want) {
		t.Errorf("shardy %s: exit code %d, want %d and %q\n%s%s", strings.Join(args, " "), got, code, want, s.out, s.err)
	}
}

func TestInferDescribes(t *testing.T) {
	s := newScript(t)
	s.write("line.onnx", linearNetwork.Bytes())
	unknown := linearNetwork
	unknown.Nodes = []onnxtest.Node{{Op: "Unheard", In: "x", Out: "y"}}
	s.write("unknown.onnx", unknown.Bytes())
	open := linearNetwork
	open.Inputs = []onnxtest.Port{onnxtest.In("x", "rows", "columns", 2)}
	s.write("open.onnx", open.Bytes())
	s.write("half.onnx", linearNetwork.Bytes()[:100])
	s.expect(t, 0, "per sample:  8 operations", "infer", "line.onnx")
	s.expect(t, 0, `"parameters":4,"computable":true,"operations":8`, "infer", "line.onnx", "--json")
	s.expect(t, 4, `node "the y" (Unheard): this operator is not supported`, "infer", "unknown.onnx")
	s.expect(t, 0, "--size x=1x128x2", "infer", "open.onnx")
	s.expect(t, 0, "y: float32, 1x5x2", "infer", "open.onnx", "--size", "1x5x2")
	s.expect(t, 2, "want positive integers separated by x", "infer", "open.onnx", "--size", "1,5,2")
	s.expect(t, 4, "damaged or truncated", "infer", "half.onnx")
	s.expect(t, 4, `(Unheard): this operator is not supported`, "infer", "unknown.onnx", "--input", "line.onnx")
}

func TestInferNumbers(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.step([]string{"workers", "compute"})
	s.write("line.onnx", linearNetwork.Bytes())
	s.write("plain.csv", []byte("a,b\n1,2\n3,4.5\n"))
	s.write("excel.csv", []byte("\ufeffa;b\r\n1;2\r\n3;4,5"))
	s.write("bare.csv", []byte("1,2\n"))
	const want = "sample,y_0,y_1\n1,21,-1\n2,48,-1.5\n"
	for _, table := range []string{"plain.csv", "excel.csv"} {
		if s.expect(t, 0, "2 samples computed and verified", "infer", "line.onnx", "--input", table, "--timeout", "15m"); s.out != want {
			t.Errorf("%s: %s", table, s.out)
		}
	}
	s.expect(t, 0, `"samples":2`, "infer", "line.onnx", "--input", "plain.csv", "-o", "out.npy", "--json", "--timeout", "15m")
	s.expect(t, 0, `{"outputs":{"y":[[33,49.5]]},"sample":"2"}`, "infer", "line.onnx", "--input", "out.npy", "--format", "json", "--timeout", "15m")
	s.write("named.csv", []byte("b,id,a,remark\n2,=A1,1,x\n,A2,1,y\n"))
	s.expect(t, 0, "reading 1 missing value as NaN", "infer", "line.onnx", "--input", "named.csv", "--columns", "a,b", "--id-column", "id", "--timeout", "15m")
	if want := "id,y_0,y_1\n'=A1,21,-1\nA2,NaN,NaN\n"; s.out != want {
		t.Errorf("named.csv: got %q, want %q", s.out, want)
	}
	open := linearNetwork
	open.Inputs = []onnxtest.Port{onnxtest.In("x", "batch", "features")}
	s.write("open.onnx", open.Bytes())
	s.expect(t, 0, "2,33,49.5\n", "infer", "open.onnx", "--input", "out.npy", "--timeout", "15m")

	two := linearNetwork
	two.Inputs = append([]onnxtest.Port{{Name: "bias", Type: 1}}, linearNetwork.Inputs...)
	two.Nodes = []onnxtest.Node{{Op: "MatMul", In: "x w", Out: "a"}, {Op: "Add", In: "a bias", Out: "y"}}
	s.write("two.onnx", two.Bytes())
	s.expect(t, 0, "1,121,99\n", "infer", "two.onnx", "--input", "plain.csv", "--set", "bias=100", "--timeout", "15m")
	s.expect(t, 2, "the network has no such input", "infer", "two.onnx", "--set", "sr=1")
	s.expect(t, 2, `the table has 2 columns, but the network expects 3 for "bias", "x"`, "infer", "two.onnx", "--input", "bare.csv")

	s.write("long.csv", []byte("1,2\n1,2,3\n"))
	s.write("words.csv", []byte("1,2\n1,two\n"))
	s.write("half.npy", []byte(s.read("out.npy"))[:130])
	for input, want := range map[string]string{
		"long.csv": `line 2 has 3 values ("1", "2", "3"), but line 1 has 2`, "words.csv": `line 2, column 2: "two" is not a number`,
		"half.npy": "the file is truncated", "line.onnx": "is not a CSV table, an image or a NumPy array", "none.csv": "no such file",
	} {
		code := 2
		if input == "none.csv" {
			code = 3
		}
		s.expect(t, code, want, "infer", "line.onnx", "--input", input)
	}
}

func TestInferImages(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.step([]string{"workers", "compute"})
	s.write("colors.onnx", colorNetwork.Bytes())
	s.write("names.txt", []byte("red\r\ngreen\r\nblue\r\n"))
	solidImage := func(c color.Color) image.Image {
		p := image.NewRGBA(image.Rect(0, 0, 30, 20))
		for i := range 600 {
			p.Set(i%30, i/30, c)
		}
		return p
	}
	var a, b bytes.Buffer
	if err := png.Encode(&a, solidImage(color.RGBA{51, 0, 255, 255})); err != nil {
		t.Fatal(err)
	}
	if err := jpeg.Encode(&b, solidImage(color.RGBA{0, 255, 0, 255}), &jpeg.Options{Quality: 100}); err != nil {
		t.Fatal(err)
	}
	s.write("photos/a.png", a.Bytes())
	s.write("photos/deep/b.jpg", b.Bytes())
	s.write("photos/.hidden", []byte("no picture"))
	s.expect(t, 2, "--pixels to 0..1, -1..1, 0..255 or imagenet", "infer", "colors.onnx", "--input", "photos")
	s.expect(t, 0, "", "infer", "colors.onnx", "--input", "photos", "--pixels", "0..255", "--classes", "names.txt", "-o", "labels.csv", "--timeout", "15m")
	if got := s.read("labels.csv"); !strings.HasPrefix(got, "sample,class,score\na.png,blue,255\ndeep/b.jpg,green,25") {
		t.Error(got)
	}
	s.expect(t, 0, "a.png,51,0,255\n", "infer", "colors.onnx", "--input", "photos/a.png", "--pixels", "0..255", "--top", "0", "--timeout", "15m")
	s.expect(t, 0, "a.png,255,0,51\n", "infer", "colors.onnx", "--input", "photos/a.png", "--pixels", "0..255", "--colors", "bgr", "--top", "0", "--timeout", "15m")
	s.expect(t, 0, "a.png,-1.24454", "infer", "colors.onnx", "--input", "photos/a.png", "--pixels", "imagenet", "--top", "0", "--timeout", "15m") // (51/255 - 0.485) / 0.229

	s.write("photos/c.heic", []byte("\x00\x00\x00\x18ftypheic\x00\x00"))
	s.expect(t, 2, "c.heic has the unsupported format HEIC: save it as PNG or JPEG", "infer", "colors.onnx", "--input", "photos", "--pixels", "0..1")
	s.write("photos/c.heic", a.Bytes()[:60])
	s.expect(t, 2, "c.heic is corrupt", "infer", "colors.onnx", "--input", "photos", "--pixels", "0..1")
	if err := os.Remove(s.path("photos/c.heic")); err != nil {
		t.Fatal(err)
	}
	s.write("photos/notes.txt", []byte("hello"))
	s.expect(t, 2, "notes.txt is not an image: want PNG, JPEG, WebP or TIFF", "infer", "colors.onnx", "--input", "photos", "--pixels", "0..1")
}

// TestInferText checks the decoding of a text recognition network, which outputs one class per
// column. The first class means "no letter".
func TestInferText(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.step([]string{"workers", "compute"})
	reader := onnxtest.Graph{
		Inputs: []onnxtest.Port{onnxtest.In("x", 1, 6, 4)}, Outputs: []onnxtest.Port{onnxtest.In("y")},
		Nodes: []onnxtest.Node{{Op: "Relu", In: "x", Out: "y"}},
	}
	s.write("reader.onnx", reader.Bytes())
	s.write("letters.txt", []byte("o\nn\n")) // The space character is implied.
	s.write("x.csv", []byte("0,0,1,0, 0,1,0,0, 0,1,0,0, 1,0,0,0, 0,1,0,0, 0,0,0,1\n"))
	s.expect(t, 0, "sample,text,score\n1,noo ,1\n", "infer", "reader.onnx", "--input", "x.csv", "--text", "--classes", "letters.txt", "--timeout", "15m")
	s.expect(t, 2, "--text requires --classes FILE", "infer", "reader.onnx", "--input", "x.csv", "--text")
}
