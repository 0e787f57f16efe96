package lending

import (
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/dispatch"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxClasses limits the classes of workers in one announcement.
const maxClasses = 1024

// localClasses describes this member's workers for an announcement.
func (l *Loans) localClasses() (classes []*clusterv1.WorkerClass) {
	all := l.matcher.Classes()
	for _, c := range all[:min(len(all), maxClasses)] {
		classes = append(classes, &clusterv1.WorkerClass{Worker: loanOf(0, c.Worker), Networks: c.Networks})
	}
	return classes
}

// updateClasses tells the matcher of the workers that the other members have announced.
func (l *Loans) updateClasses() {
	var classes []dispatch.Class
	for _, peer := range l.peers {
		if a := l.announced[peer]; a != nil {
			for _, c := range a.classes {
				classes = append(classes, dispatch.Class{Worker: workerOf(c.Worker), Networks: c.Networks})
			}
		}
	}
	l.matcher.SetClassesElsewhere(len(l.peers), classes)
}

func loanOf(id uint64, w dispatch.Worker) *clusterv1.Loan {
	return &clusterv1.Loan{
		Id:               id,
		Worker:           w.Key,
		Group:            w.Group,
		Tier:             w.Tier,
		MemoryBytes:      w.MemoryBytes,
		ChunkBytes:       w.ChunkBytes,
		Mflops:           w.MFlops,
		FuelPerMs:        w.FuelPerMs,
		CpuShare:         w.CPUShare,
		SharedData:       w.SharedData,
		Referee:          w.Referee,
		Pool:             w.Pool,
		Exclusive:        w.Exclusive,
		Independent:      w.Independent,
		PortableOnly:     w.PortableOnly,
		GpuMops:          w.GPUMops,
		NetworkCores:     w.Throughput.Cores,
		NetworkFuelPerMs: w.Throughput.FuelPerMs,
	}
}

// workerOf returns the worker of a loan, without credits.
func workerOf(x *clusterv1.Loan) dispatch.Worker {
	return dispatch.Worker{
		Key:          x.GetWorker(),
		Group:        x.GetGroup(),
		Tier:         x.GetTier(),
		MemoryBytes:  x.GetMemoryBytes(),
		ChunkBytes:   x.GetChunkBytes(),
		MFlops:       x.GetMflops(),
		FuelPerMs:    x.GetFuelPerMs(),
		CPUShare:     x.GetCpuShare(),
		SharedData:   x.GetSharedData(),
		Referee:      x.GetReferee(),
		Pool:         x.GetPool(),
		Exclusive:    x.GetExclusive(),
		Independent:  x.GetIndependent(),
		PortableOnly: x.GetPortableOnly(),
		GPUMops:      x.GetGpuMops(),
		Throughput:   dispatch.Throughput{Cores: x.GetNetworkCores(), FuelPerMs: x.GetNetworkFuelPerMs()},
	}
}

// specOf returns the spec of another member's slot. It names the module if that decides which workers may be lent.
func (l *Loans) specOf(w *clusterv1.Want) *eventv1.JobSpec {
	if !l.matcher.NeedsPortability() {
		return w.Spec
	}
	spec := &eventv1.JobSpec{Module: w.Module}
	proto.Merge(spec, w.Spec)
	return spec
}
