package inference

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"image"
	"math"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// maxImageSizes limits the variants of a plan for images, because each is planned and sent to the workers.
const maxImageSizes = 256

// configureImages completes the options for images from the model's configuration, which may also supply the size.
func (n *Network) configureImages(ws *submit.Workspace, f *Request) (err error) {
	f.Lines = f.Text
	f.ToImages = f.resultOptions().IsPNG()
	f.Config, err = configFiles(ws, n.file, f).Image()
	if err != nil {
		return configError(err)
	}
	if !n.lacksImageSize() || f.Config.Size.X == 0 || slices.ContainsFunc(f.Sizes, hasOpenWidth) {
		return nil
	}
	if port, ok := dataset.OpenImagePort(plan.Inputs(n.model)[0], f.Config.Size); ok {
		n.sizes[port.Name] = port.Dims
		n.makePlan(nil)
	}
	return nil
}

func (n *Network) lacksImageSize() bool {
	return n.lacksShape() && len(n.sizes) == 0 && len(plan.Inputs(n.model)) == 1
}

// openImagePort returns the network's input if each image determines its size. Classifiers and detectors often accept
// any height and width but are trained for one, so both may be open only if the results are images.
func (n *Network) openImagePort(f *Request) (plan.Port, bool) {
	if !n.lacksImageSize() || f.Boxes || f.GPU {
		return plan.Port{}, false
	}
	port, ok := dataset.OpenImagePort(plan.Inputs(n.model)[0], image.Point{})
	size, err := dataset.ImageSize([]plan.Port{port})
	return port, ok && err == nil && (size.Y > 0 || f.ToImages)
}

// prepareImageSizes is prepareSamples for an open port. The plan has one variant for each size.
func (n *Network) prepareImageSizes(
	ws *submit.Workspace, in *dataset.Input, port plan.Port, f *Request,
) (*dataset.Samples, *dataset.ResultWriter, error) {
	reader := &dataset.Reader{Inputs: []plan.Port{port}, Metadata: n.model.Metadata, Images: f.ImageOptions}
	s, err := n.readWith(ws, reader, in, f)
	if err != nil {
		return nil, nil, err
	}
	shapes, largest, err := imageShapes(s)
	if err != nil {
		return nil, nil, err
	}
	explain := func(err error) error {
		return fmt.Errorf("with images in %s up to %s for %s, which --size can replace: %w",
			phrase.Count(len(shapes), "size"), dataset.FormatDims(s.Images.Dims(largest)), s.Describe(largest), err)
	}
	n.sizes[port.Name] = s.Images.Dims(largest)
	n.makePlan(nil)
	if n.planErr != nil {
		return nil, nil, explain(n.planError())
	}
	writer, err := n.newWriter(ws, f)
	if err != nil {
		return nil, nil, err
	}
	for _, dims := range shapes {
		n.variants = append(n.variants, map[string][]int{port.Name: dims})
	}
	n.variantOf = func(i int) int {
		variant, _ := slices.BinarySearchFunc(shapes, s.Images.Dims(i), compareShapes)
		return variant
	}
	if err := n.planForSamples(s, f); err != nil {
		return nil, nil, explain(err)
	}
	n.numberVariants(s)
	return s, writer, n.varyResults(writer)
}

// imageShapes returns the distinct shapes of the samples in ascending order, and a sample that has the last.
func imageShapes(s *dataset.Samples) (shapes [][]int, largest int, err error) {
	for i := range s.Count {
		dims := s.Images.Dims(i)
		at, found := slices.BinarySearchFunc(shapes, dims, compareShapes)
		if found {
			continue
		}
		if len(shapes) == maxImageSizes {
			return nil, 0, submit.Usagef("the images have more than %d sizes: set --size, or divide them between runs",
				maxImageSizes)
		}
		if at == len(shapes) {
			largest = i
		}
		shapes = slices.Insert(shapes, at, dims)
	}
	return shapes, largest, nil
}

func compareShapes(a, b []int) int {
	return cmp.Or(cmp.Compare(plan.Port{Dims: a}.Count(), plan.Port{Dims: b}.Count()), slices.Compare(a, b))
}

// numberVariants makes each sample begin with the value of [plan.VariantPort].
func (n *Network) numberVariants(s *dataset.Samples) {
	read := s.Read
	s.Read = func(at, count int) (all []byte, err error) {
		pixels, err := read(at, count)
		if err != nil {
			return nil, err
		}
		for i := at; i < at+count; i++ {
			variant := n.variantOf(i)
			size := n.stages[0].plan.Variants[variant].Inputs[1].Bytes()
			all = binary.LittleEndian.AppendUint32(all, math.Float32bits(float32(variant)))
			all = append(all, pixels[:size]...)
			pixels = pixels[size:]
		}
		return all, nil
	}
}

// varyResults tells the writer the outputs of each sample, if they differ between the variants.
func (n *Network) varyResults(w *dataset.ResultWriter) error {
	variants := n.stages[len(n.stages)-1].plan.Variants
	same := func(a, b plan.Port) bool { return a.Variable == b.Variable && slices.Equal(a.Dims, b.Dims) }
	for _, v := range variants {
		if !slices.EqualFunc(v.Outputs, n.plan.Outputs, same) {
			return w.VaryShapes(func(i int) []plan.Port { return variants[n.variantOf(i)].Outputs })
		}
	}
	return nil
}

// hasOpenWidth reports whether a value of --size has W in place of an image's width.
func hasOpenWidth(size string) bool {
	return strings.Contains(size[strings.LastIndexByte(size, '=')+1:], "W")
}

// narrowInput fixes the dynamic axes of an input, except those for which dims has 0.
func narrowInput(g *onnx.Graph, name string, dims []int) error {
	at := slices.IndexFunc(g.Inputs, func(v onnx.Value) bool { return v.Name == name })
	if at < 0 {
		return fmt.Errorf("the network has no input %q", name)
	}
	v := &g.Inputs[at]
	allows := func(d onnx.Dim, size int) bool { return d.Size == 0 || d.Size == int64(size) }
	if !slices.EqualFunc(v.Dims, dims, allows) {
		return fmt.Errorf("input %q has the shape %s", name, plan.Shape(*v))
	}
	for i, size := range dims {
		v.Dims[i].Size = int64(size)
	}
	return nil
}
