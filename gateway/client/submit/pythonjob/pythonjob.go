// Package pythonjob encodes Python scripts and packages in the form that the runtime of cmd/python-runtime reads.
// It also chooses a runtime for a script, and registers a built one with an orchestrator (runtimedir.go).
//
// A job's standard input is a sequence of records, followed by the chunk. The records travel as shared data, so
// that one module serves all scripts. Each has a kind byte, a name and data, the last two preceded by their sizes as
// 32-bit little-endian numbers. A record of kind F is a file on the import path. The last record, of kind J, says
// what to do. The package never reads what a job returns.
//
// This package is not offered to other programs, and may change in any release.
package pythonjob

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
)

// Runtime is the name of the basic runtime, and Protocol is the version of the encoding.
const (
	Runtime  = "python"
	Protocol = 1
)

// IsScript reports whether a file is a Python script, by its name or its first line.
func IsScript(name string, content []byte) bool {
	if bytes.HasPrefix(content, []byte("\x00asm")) {
		return false
	}
	first, _, _ := bytes.Cut(content, []byte("\n"))
	return strings.EqualFold(filepath.Ext(name), ".py") || bytes.HasPrefix(first, []byte("#!")) && bytes.Contains(first, []byte("python"))
}

// A File is a file on a job's import path.
type File struct {
	Name  string // a relative path with slashes
	Data  []byte
	Wheel string // the path of the wheel that contains the file, if any
}

// A Script is a file that runs as __main__, with the chunk as its standard input.
type Script struct {
	File
	Args, Env  []string
	OKStatuses []uint8
	ChunkEnv   bool // each chunk begins with variables, as link.ChunkEnv encodes them
}

// Encode returns the last records of a job that runs the script.
func (s Script) Encode() []byte {
	statuses := make([]int, len(s.OKStatuses)) // JSON would encode bytes as a string.
	for i, status := range s.OKStatuses {
		statuses[i] = int(status)
	}
	return appendJob(appendRecord(nil, 'F', s.Name, s.Data),
		jobRecord{Mode: "script", Main: s.Name, Args: s.Args, Env: s.Env, OKStatuses: statuses, ChunkEnv: s.ChunkEnv})
}

// CompileJob returns the records of a job whose chunk is one of those of [SourceChunks]. Its output is the
// records of the chunk's bytecode.
func CompileJob() []byte { return appendJob(nil, jobRecord{Mode: "compile"}) }

// Canary returns a complete input for the runtime's trial run.
func Canary() []byte {
	const source = "import colorsys, random\nprint(colorsys.rgb_to_hsv(random.random(), 0.5, 0.25))\n"
	return Script{File: File{Name: "canary.py", Data: []byte(source)}}.Encode()
}

// Encode returns the records of files.
func Encode(files []File) (records []byte) {
	for _, f := range files {
		records = appendRecord(records, 'F', f.Name, f.Data)
	}
	return records
}

// sourceChunkBytes is the size at which a chunk of source files ends. It takes a few seconds to compile.
const sourceChunkBytes = 1 << 20

// SourceChunks returns the records of the source files among files, as chunks for [CompileJob]. A chunk
// holds files of one top-level package, so that its verdict can be reused together with any other packages.
func SourceChunks(files []File) (chunks [][]byte) {
	previous := ""
	for _, f := range files {
		if !strings.HasSuffix(f.Name, ".py") {
			continue
		}
		top, _, _ := strings.Cut(f.Name, "/")
		if top != previous || len(chunks[len(chunks)-1])+len(f.Data) > sourceChunkBytes {
			chunks, previous = append(chunks, nil), top
		}
		chunks[len(chunks)-1] = appendRecord(chunks[len(chunks)-1], 'F', f.Name, f.Data)
	}
	return chunks
}

type jobRecord struct {
	Mode       string   `json:"mode"`
	Main       string   `json:"main,omitempty"`
	Args       []string `json:"args,omitempty"`
	Env        []string `json:"env,omitempty"`
	OKStatuses []int    `json:"ok_statuses,omitempty"`
	ChunkEnv   bool     `json:"chunk_env,omitempty"`
}

func appendJob(b []byte, j jobRecord) []byte {
	text, _ := json.Marshal(j) // The type has nothing that JSON cannot encode.
	return appendRecord(b, 'J', "", text)
}

func appendRecord(b []byte, kind byte, name string, data []byte) []byte {
	b = append(slices.Grow(b, 9+len(name)+len(data)), kind)
	b = append(binary.LittleEndian.AppendUint32(b, uint32(len(name))), name...)
	return append(binary.LittleEndian.AppendUint32(b, uint32(len(data))), data...)
}
