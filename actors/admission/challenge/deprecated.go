package challenge

import "github.com/shardy-network/orchestrator/actors/workload/wgsl"

// CardKernel is the former name of [GPUKernel].
//
// Deprecated: Use [GPUKernel].
func CardKernel(side int) (*wgsl.Kernel, error) { return GPUKernel(side) }

// CardWork is the former name of [GPUWork].
//
// Deprecated: Use [GPUWork].
func CardWork(side int) uint64 { return GPUWork(side) }

// CardModule is the former name of [GPUModule].
//
// Deprecated: Use [GPUModule].
func CardModule(side int) (module []byte, fuel uint64, err error) { return GPUModule(side) }
