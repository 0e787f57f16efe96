// Package inferbench measures how fast workers compute neural networks. It has only a benchmark, which runs on Linux and
// compares one replica with onnxruntime, and scripts that export typical networks and time a whole run. In this directory:
//
//	python3 models.py export /tmp/networks
//	SHARDY_NETWORKS=/tmp/networks go test -tags wasmtime -bench . -benchtime 7x
//	python3 sentences.py "$(command -v shardy)" /tmp/networks/minilm.onnx
//
// GODEBUG=cpu.avx512f=off selects AVX2, and GODEBUG=cpu.avx2=off the module alone. Neither affects onnxruntime.
// ONNX_PYTHON names the benchmark's Python.
package inferbench
