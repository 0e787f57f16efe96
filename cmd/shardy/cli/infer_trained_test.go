package cli

import (
	"encoding/json"
	"image"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestTrainedModels runs public models through the command and its workers, and compares the results with those of
// onnxruntime. Each variable names an archive from "npm pack"; .ci/tools.sh sets them.
func TestTrainedModels(t *testing.T) {
	soaktest.SkipRace(t)
	soaktest.SkipShort(t)
	reference, err := filepath.Abs("testdata/trained.py")
	if err != nil {
		t.Fatal(err)
	}
	const frames = "--input frames.npy --set sr=16000 --outputs output --format json "
	const masks = "--input images --format png -o got "
	for _, c := range []struct {
		name, variable, flags, message string
		levels                         float64 // the mean difference that a mask may have; 0 if the results are not masks
	}{
		{
			name: "recogniser", variable: "OCR_PACKAGE", message: "the width that each image needs",
			flags: "--input images --pixels -1..1 --colors bgr --text --classes keys.txt --format json",
		},
		{name: "detector", variable: "OCR_PACKAGE", flags: masks + "--pixels -1..1", message: "own size", levels: 0.01},
		{name: "silero-v5", variable: "VAD_PACKAGE", flags: frames + "--set state=0", message: "state in state,"},
		{name: "silero-legacy", variable: "VAD_PACKAGE", flags: frames + "--set h=0 --set c=0", message: "in h, c,"},
	} {
		t.Run(c.name, func(t *testing.T) {
			soaktest.NeedExtra(t, soaktest.Variable("ONNX_PYTHON"), soaktest.Variable(c.variable))
			s := newScript(t)
			python := exec.CommandContext(t.Context(), os.Getenv("ONNX_PYTHON"),
				reference, c.name, os.Getenv(c.variable))
			python.Dir = s.dir
			if out, err := python.CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			s.step([]string{"workers", "compute"})
			s.expect(t, 0, c.message, strings.Fields("infer model.onnx --timeout 15m "+c.flags)...)
			if c.levels > 0 {
				compareMasks(t, s, c.levels)
			} else {
				compareDocuments(t, s)
			}
		})
	}
}

func compareDocuments(t *testing.T, s *script) {
	type result struct {
		Text    string
		Outputs struct{ Output [1][1]float64 }
	}
	var all []result
	if err := json.Unmarshal([]byte(s.read("want.json")), &all); err != nil || len(all) == 0 {
		t.Fatalf("%d expected results: %v", len(all), err)
	}
	documents := json.NewDecoder(strings.NewReader(s.out))
	for i, want := range all {
		var got result
		err := documents.Decode(&got)
		if err != nil || got.Text != want.Text || math.Abs(got.Outputs.Output[0][0]-want.Outputs.Output[0][0]) > 1e-4 {
			t.Errorf("sample %d: got %+v (%v), want %+v", i+1, got, err, want)
		}
	}
}

func compareMasks(t *testing.T, s *script, levels float64) {
	files, err := os.ReadDir(s.path("want"))
	if len(files) == 0 {
		t.Fatal("no expected masks", err)
	}
	for _, file := range files {
		got := s.readPNG(t, "got/"+file.Name()).(*image.Gray)
		want := s.readPNG(t, "want/"+file.Name()).(*image.Gray)
		if got.Rect != want.Rect {
			t.Fatalf("%s: got the bounds %v, want %v", file.Name(), got.Rect, want.Rect)
		}
		mean := 0.0
		for i, level := range want.Pix {
			mean += math.Abs(float64(got.Pix[i])-float64(level)) / float64(len(want.Pix))
		}
		t.Logf("%s differs by %.4f levels on average", file.Name(), mean)
		if mean > levels {
			t.Errorf("want at most %v", levels)
		}
	}
}
