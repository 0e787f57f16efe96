// Package inference runs a neural network on a user's samples, as a pipeline. It is the logic of "shardy infer", without
// flags and without a terminal. The compilers are below actors/workload/inference.
//
// # Design
//
// [OpenNetwork] reads an ONNX model and plans it. A [Network] that cannot be planned keeps the reason, so that
// [Network.Describe] can list all obstacles. [Infer] then takes these steps for a [Request]:
//
//  1. It reads the samples. Their shapes may complete the plan, and images or texts of several sizes give it one variant
//     for each.
//  2. It splits the plan into the fewest stages that fit in a job's memory, or compiles it to one GPU kernel.
//  3. It cuts the samples into chunks by their estimated fuel and size, and passes them to package submit.
//  4. It converts the outputs to the requested format.
//
// A [Runner] computes plans on this machine, in the sandbox that workers use and with the same results. It evaluates the
// constant parts of a network for the planner, and finds the samples that make a chunk fail.
//
// [OpenLanguageModel] and [Generate] are the logic of "shardy generate". They use the same chunks, programs and runner for
// a GGUF model, which has one stage. Package generation reads its prompts and writes its answers.
//
// Package dataset reads the samples and writes the results. Packages raster, textmodel and boxes handle images, texts and
// detections, and package modelconfig reads the files that accompany a model.
//
// # Invariants
//
//   - The targets for a chunk's size are powers of two, and a program's memory is rounded up. A slightly different input
//     or fleet thus gives the same module and the same chunks, whose verdicts are reused.
//   - A sample is omitted only if it fails on this machine, because a worker's diagnosis is not verified.
//   - Padding and fixed batches must not change a result. Both are tested on the first sample: a network that is affected
//     by padding is planned for every length, and one whose first axis is not a batch is refused.
//   - A replay derives the chunks from the recorded limits, and not from recorded bounds. The author of a provenance file
//     therefore cannot put most samples into one chunk among many.
//   - Large weights are mapped, not copied. They MUST be read inside [MappedFiles.Use], which turns a change of their
//     file into an error.
//
// This package is not offered to other programs, and may change in any release.
package inference
