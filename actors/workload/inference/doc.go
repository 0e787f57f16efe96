// Package inference compiles neural networks into work that untrusted workers can compute and compare. It has no code
// of its own.
//
// Ordinary runtimes choose the order of a sum by the CPU and the number of threads, so two honest machines return
// different bits. Here a model becomes a fixed list of steps instead, which one program executes:
//
//	ONNX file --onnx--> graph --plan--> plan --interpreter--> WASI program, for CPUs
//	                              |
//	                              +--> listing --shader--> WGSL kernel, for quantised models on GPUs
//
// A language model comes from a GGUF file instead. Its plan describes its layers, and the interpreter runs them for each token.
//
// The subpackages are these:
//
//   - Package onnx parses the file, and leaves the weights undecoded until they are needed. Package gguf does the same.
//   - Package plan lowers each ONNX operator to steps over one memory, for samples of a fixed size. It divides a model
//     that does not fit into one job into stages.
//   - Package interpreter has the C program that executes plans.
//   - Package shader compiles the steps of a quantised model for package wgsl.
//
// Planning happens at the client, in gateway/client/inference, which also reads the samples and writes the results. The
// orchestrator receives an ordinary program or kernel, and needs no rule for models.
//
// # Invariants
//
//   - The same file and sizes give the same plan, so that a repeated run reuses its verdicts.
//   - Every sum has a fixed order, and no step uses an operation whose rounding depends on the CPU.
//   - Stages, kernels and the assembly in gateway/agent/sandbox/internal/native give the same bits as the interpreter.
//     A change to a float32 step of the interpreter MUST be repeated in that assembly.
//   - Anything unsupported is refused before the run, with the name of its node.
//
// # Large models
//
// Tables of embeddings with 8 or 16 bits per value stay that small in a job. The weights of matrix products are
// normally converted to a wider type once, before the upload. If they would then take more than 128 MiB or a quarter of
// the job's memory, most of them stay small too, and workers convert them for each sample. That is slower, and gives
// the same bits.
//
// The client reads tables and the weights of products from the model's files while it uploads them, and fails if the
// files change. It holds other weights in memory, and on Windows the files too. A large model that arrives through a
// pipe is first copied to a temporary file.
package inference
