// Package wgsl validates and compiles GPU compute shaders, called kernels. A GPU that follows the WebGPU standard and a
// CPU compute the same bits for a kernel, so every mechanism that verifies modules also verifies kernels.
//
// # Compilation
//
// [Parse] reads a subset of WGSL, proves that the result cannot depend on the order of the invocations, and bounds the
// cost. It generates two forms:
//
//   - The canonical shader spells out the operations on which drivers differ (shader.go). It is part of the [Plan],
//     which has all that a worker needs to use a GPU.
//   - The twin is a WebAssembly job module that runs one invocation at a time (twin.go), and implements barriers by
//     loop fission (fission.go). It carries the plan in a custom section, so one hash names both forms, and a worker
//     without a GPU needs to know nothing of kernels.
//
// A GPU cannot count instructions. Both forms therefore report [Kernel.Cost] as their fuel, whatever the input.
//
// # The subset
//
// There are only integers, because GPUs round differently, and every loop has constant bounds. The index of every store
// must be linear in the invocation ids and loop variables, so that the package can prove that it is in bounds and that
// no other invocation accesses the same element (disjoint.go). For workgroup memory, the proof applies between each
// pair of barriers. The proofs use enclosing conditions if those compare linear expressions too.
//
// The proofs are conservative: a kernel that they cannot decide is rejected, with the position in its source. This is
// not a general WGSL compiler.
//
// # Checking a GPU's work
//
// A CPU may need far longer than a GPU for a whole kernel. The workgroups of a pass are independent, so [Kernel.Part]
// and [Kernel.Step] make modules for a few of them, and [Kernel.After] a kernel that stops after some passes. Package
// gateway/referee/dispute refutes results with these. [Samples] has the kernels with which a worker tests its GPU
// against the twins.
package wgsl
