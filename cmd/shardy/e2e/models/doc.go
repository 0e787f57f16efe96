// Package models runs neural networks with the shapes of large public models on "shardy dev". The test needs Linux,
// SOAK_TESTS=1, and a Python interpreter with onnx, onnxruntime and tokenizers in the environment variable ONNX_PYTHON.
package models
