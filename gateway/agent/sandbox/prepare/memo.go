package prepare

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/gob"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// This file keeps the results of slow, deterministic steps of admission in a sandbox's cache directory, so that a
// new deployment on the same machine does not repeat them. The results are trusted like the compiled code beside them.

const defaultCacheBytes = 1 << 30 // that of sandbox.Config

// Memo returns the stored result of a step, or else computes and stores it. The step's name, its inputs and
// wasm.RewriterVersion MUST determine the result, which encoding/gob must be able to encode. Errors are not stored. A
// cache that is missing, damaged or full only costs time.
func Memo[T any](cache sandbox.Config, step string, inputs [][]byte, compute func() (T, error)) (T, error) {
	if cache.CacheDir == "" {
		return compute()
	}
	key := sha256.New()
	fmt.Fprintf(key, "%q %d", step, wasm.RewriterVersion)
	for _, input := range inputs {
		fmt.Fprintf(key, " %d:", len(input))
		key.Write(input)
	}
	// Workers store blobs under their hashes here, so without the suffix a client could supply a result.
	file := filepath.Join(cache.CacheDir, hex.EncodeToString(key.Sum(nil))+".memo")
	var stored T
	if read(file, &stored) {
		return stored, nil
	}
	result, err := compute()
	if err == nil && write(file, result) == nil {
		sandbox.TrimCache(cache.CacheDir, cmp.Or(cache.CacheBytes, defaultCacheBytes))
	}
	return result, err
}

func read(file string, into any) bool {
	data, err := os.ReadFile(file)
	end := len(data) - crc32.Size
	if err != nil || end < 0 || binary.BigEndian.Uint32(data[end:]) != crc32.ChecksumIEEE(data[:end]) {
		return false
	}
	return gob.NewDecoder(bytes.NewReader(data[:end])).Decode(into) == nil
}

// write stores a value with a checksum, by which a reader also recognises a file that is still being written.
func write(file string, value any) error {
	var data bytes.Buffer
	if err := gob.NewEncoder(&data).Encode(value); err != nil {
		return err
	}
	return os.WriteFile(file, binary.BigEndian.AppendUint32(data.Bytes(), crc32.ChecksumIEEE(data.Bytes())), 0o600)
}
