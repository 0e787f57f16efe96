// Package infercmd implements the infer command. It loads an ONNX model, compiles it into pipeline stages or a GPU kernel,
// and submits the samples as chunks. Package dataset reads the samples and writes the results.
package infercmd
