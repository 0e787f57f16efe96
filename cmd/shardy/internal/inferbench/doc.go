// Package inferbench measures how fast workers compute neural networks. It has only a benchmark,
// which runs on Linux, and a script that exports typical networks and times onnxruntime on them:
//
//	python3 cmd/shardy/internal/inferbench/models.py export /tmp/networks
//	python3 cmd/shardy/internal/inferbench/models.py time /tmp/networks
//	SHARDY_NETWORKS=/tmp/networks go test -tags wasmtime ./cmd/shardy/internal/inferbench -bench . -benchtime 10x
package inferbench
