package inference

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// A network that was exported with a fixed batch size computes that many samples at once. If the
// input does not consist of whole batches, its samples are put into batches here, and the last batch
// is filled by repeating its last sample.
//
// The first axis of a network may also be time or colour, along which results depend on each other.
// To detect that, batch 0 is a probe that has the first sample in every position. Its results must
// agree with the result of that sample in batch 1.

// probeTolerance is the difference, relative to the largest value of an output, up to which results
// agree. Dynamic quantisation makes a result depend slightly on the other samples of its batch.
const probeTolerance = 0.02

// batchAxis returns the size of the first axis if all inputs and outputs have the same, and otherwise 0.
func batchAxis(p *plan.Plan) (size int) {
	for i, port := range slices.Concat(p.Inputs, p.Outputs) {
		if len(port.Dims) == 0 || i > 0 && port.Dims[0] != size {
			return 0
		}
		size = port.Dims[0]
	}
	return size
}

// unbatch changes the ports of p to those of one sample in a batch of the given size.
func unbatch(p *plan.Plan, size int) error {
	if batchAxis(p) != size {
		return fmt.Errorf("the network takes batches of %d samples, but not all of its outputs have that many rows", size)
	}
	for _, ports := range []*[]plan.Port{&p.Inputs, &p.Outputs} {
		*ports = slices.Clone(*ports)
		for i, port := range *ports {
			(*ports)[i].Dims = append([]int{1}, port.Dims[1:]...)
		}
	}
	return nil
}

// chooseBatching decides whether the samples of in, or those of a directory if in is nil, are single
// elements of a fixed batch. An input that fits the network as it is keeps that meaning.
func (n *Network) chooseBatching(in *dataset.Input, f *Request) error {
	if n.plan == nil || batchAxis(n.plan) < 2 {
		return nil
	}
	size := batchAxis(n.plan)
	_, notImage := dataset.ImageSize(n.plan.Inputs)
	if notImage == nil && in == nil {
		return nil // The first axis has the channels or the rows of an image.
	}
	if in != nil {
		_, err := n.sampleReader(f).Read(in)
		if err == nil {
			return nil
		}
		if _, ok := errors.AsType[*dataset.InputError](err); !ok {
			return err
		}
		if notImage == nil || err.Error() != notImage.Error() { // An image cannot be meant as a whole batch.
			n.wholeBatchErr = err
		}
	}
	n.batchSize = size
	return unbatch(n.plan, size)
}

// stageSamples returns s as the first stage takes it. With a fixed batch, the probe and each batch are
// one sample.
func (n *Network) stageSamples(s *dataset.Samples) *dataset.Samples {
	if n.batchSize == 0 {
		return s
	}
	rowBytes := int(portBytes(n.plan.Inputs))
	return &dataset.Samples{Count: 1 + (s.Count+n.batchSize-1)/n.batchSize, Read: func(at, count int) (data []byte, err error) {
		for batch := at; batch < at+count; batch++ {
			first, filled := n.batchMembers(batch, s.Count)
			rows, err := s.Read(first, filled)
			if err != nil {
				return nil, err
			}
			offset := 0
			for _, p := range n.plan.Inputs {
				for row := range n.batchSize {
					data = append(data, rows[min(row, filled-1)*rowBytes+offset:][:p.Bytes()]...)
				}
				offset += p.Bytes()
			}
		}
		return data, nil
	}}
}

// batchMembers returns the range of the distinct samples in a batch.
func (n *Network) batchMembers(batch, samples int) (first, count int) {
	if batch == 0 {
		return 0, 1
	}
	first = (batch - 1) * n.batchSize
	return first, min(n.batchSize, samples-first)
}

// nameBatches names the samples of s that are in count batches from first on.
func (n *Network) nameBatches(s *dataset.Samples, first, count int) string {
	from, _ := n.batchMembers(first, s.Count)
	last, filled := n.batchMembers(first+count-1, s.Count)
	return sampleRange(s, from, last+filled-from)
}

// stageResults returns a writer for the output of the last stage, which passes the result of each of
// the count samples to w.
func (n *Network) stageResults(w *dataset.ResultWriter, count int) io.Writer {
	if n.batchSize == 0 {
		return w
	}
	var probe [][]dataset.Tensor
	return dataset.NewSplitter(n.stages[len(n.stages)-1].plan.Outputs, func(batch int, outputs []dataset.Tensor) error {
		if batch == 0 {
			for row := range n.batchSize {
				probe = append(probe, n.batchRow(outputs, row))
			}
			return nil
		}
		if batch == 1 {
			if err := n.checkProbe(probe, n.batchRow(outputs, 0)); err != nil {
				return err
			}
		}
		first, filled := n.batchMembers(batch, count)
		for row := range filled {
			if err := w.WriteResult(first+row, n.batchRow(outputs, row)); err != nil {
				return err
			}
		}
		return nil
	})
}

// batchRow returns a copy of one sample's part of a batch's outputs.
func (n *Network) batchRow(outputs []dataset.Tensor, row int) (part []dataset.Tensor) {
	for i, p := range n.plan.Outputs {
		part = append(part, dataset.Tensor{Port: p, Dims: p.Dims, Data: bytes.Clone(outputs[i].Data[row*p.Bytes():][:p.Bytes()])})
	}
	return part
}

func (n *Network) checkProbe(probe [][]dataset.Tensor, want []dataset.Tensor) error {
	for _, got := range probe {
		for i := range want {
			if !agree(&got[i], &want[i]) {
				return submit.Refusedf("%s: the first axis is not a batch of independent samples, because output %q for one sample depends on "+
					"the others or on its position: give samples of the shape %s", n.file, want[i].Port.Name, dataset.FormatDims(n.stages[0].plan.Inputs[0].Dims))
			}
		}
	}
	return nil
}

func agree(a, b *dataset.Tensor) bool {
	if a.Port.Type.Whole() {
		return bytes.Equal(a.Data, b.Data)
	}
	largest := 0.0
	for i := range a.Len() {
		if x := math.Abs(a.Float(i)); x <= math.MaxFloat64 { // not NaN or infinite
			largest = max(largest, x)
		}
	}
	for i := range a.Len() {
		x, y := a.Float(i), b.Float(i)
		if math.IsNaN(x) != math.IsNaN(y) || math.Abs(x-y) > probeTolerance*largest {
			return false
		}
	}
	return true
}
