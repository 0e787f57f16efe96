//go:build !((cgo || webgpu) && (linux || darwin) && (amd64 || arm64))

package gpu

import "fmt"

func open(path string) (backend, error) {
	return nil, fmt.Errorf("this binary cannot load %s: GPU libraries need Linux or macOS, and a build with cgo or -tags webgpu", path)
}
