package provenance

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors/pipeline"
)

// These are the types of a [Statement] and of its predicate. A reader ignores unknown fields, so only a change to the
// meaning of a field needs a new PredicateType.
const (
	StatementType = "https://in-toto.io/Statement/v1"
	PredicateType = "https://github.com/shardy-network/orchestrator/provenance/v1"
)

const (
	// MaxBytes limits a statement. A chunk takes about 160 bytes, and a file about 130.
	MaxBytes = 512 << 20
	// maxItems limits each list.
	maxItems = 2 * pipeline.MaxStageChunks
	// maxCommandBytes is the usual limit of a command line on Linux.
	maxCommandBytes = 2 << 20
	// maxOutputBytes limits the output of one chunk.
	maxOutputBytes = 4 << 30
)

// A Statement is the content of a provenance file. Its subjects are the output files.
type Statement struct {
	Type          string     `json:"_type"`
	Subject       List[File] `json:"subject"`
	PredicateType string     `json:"predicateType"`
	Run           `json:"predicate"`

	enveloped bool // it has come in a DSSE envelope
}

// A Run describes how the subjects were computed.
type Run struct {
	// Directory is the command's working directory, relative to the provenance file. All other paths start there.
	Directory string       `json:"directory"`
	Command   List[string] `json:"command"` // the words after "shardy"
	Pipeline  string       `json:"pipeline"`
	Versions  Versions     `json:"versions"`
	Choices   Choices      `json:"choices"`
	Stages    List[Stage]  `json:"stages"`
	Inputs    List[File]   `json:"inputs"`
	Chunks    List[Sum]    `json:"chunks"`
	// Outputs is parallel to Chunks, unless a stage joins outputs. It then has the chunks of the last stage.
	Outputs List[Output] `json:"outputs"`
	// Intermediate is parallel to Chunks, and has the outputs that the first joining stage has received, if they were kept.
	Intermediate List[Output] `json:"intermediate,omitempty"`
	// Concatenated says that the only subject consists of the outputs, so that they are stored nowhere else.
	Concatenated bool `json:"concatenated,omitempty"`
	// InputLimit and OutputLimit are the deployment's max_input_bytes and max_output_bytes, and Resumed says that the
	// pipeline was resumed, perhaps with other limits than the command's. They can explain a difference, but are never applied.
	InputLimit  uint64 `json:"inputLimit,omitempty"`
	OutputLimit uint64 `json:"outputLimit,omitempty"`
	Resumed     bool   `json:"resumed,omitempty"`
	// Limits and MaxFailures are those that resumptions have set. They are applied where they exceed the command's.
	Limits      List[Limits] `json:"limits,omitempty"`
	MaxFailures uint32       `json:"maxFailures,omitempty"`
	// SweepRules is the version of the rules for a sweep's parameters and table. The first version is not recorded.
	SweepRules uint8 `json:"sweepRules,omitempty"`
}

// SweepRules is the present Run.SweepRules. Version 2 refuses ambiguous values and headers, and gives columns one type.
const SweepRules = 2

// Locate makes a path of the command relative to the provenance file. It does not clean the result, which would change
// its meaning if ".." follows a symbolic link.
func (r *Run) Locate(name string) string {
	if r.Directory == "." {
		return name
	}
	return r.Directory + "/" + name
}

// Versions identifies the software that determines the result.
type Versions struct {
	// Client is the release that has cut the input, planned a network and converted the outputs.
	Client       string `json:"client"`
	Revision     string `json:"revision,omitempty"` // its commit, or else the digest of its executable
	Rewriter     uint32 `json:"rewriter"`           // wasm.RewriterVersion of that release
	Orchestrator string `json:"orchestrator"`
}

// client describes the client's build in a message.
func (v Versions) client() string {
	return fmt.Sprintf("%.80q (revision %.12q, rewriter %d)", v.Client, v.Revision, v.Rewriter)
}

// Choices holds what the command has learnt from the deployment. Only Halvings applies to "shardy run".
type Choices struct {
	Halvings    uint8     `json:"halvings,omitempty"`
	Workers     uint32    `json:"workers,omitempty"`
	Slow        bool      `json:"slow,omitempty"`
	MaxInput    uint64    `json:"maxInput,omitempty"`
	MaxOutput   uint64    `json:"maxOutput,omitempty"`
	MaxFuel     uint64    `json:"maxFuel,omitempty,string"`
	WorkerInput uint64    `json:"workerInput,omitempty"`
	TwoCopies   bool      `json:"twoCopies,omitempty"`
	Omitted     List[int] `json:"omittedSamples,omitempty"`
}

// A Stage identifies the code of one stage.
type Stage struct {
	Program Sum     `json:"program"` // the program, script or planned network, with its settings
	Module  Sum     `json:"module"`  // the prepared module that workers have run
	Shared  Sum     `json:"shared"`  // see SumOfParts
	Fuel    uint64  `json:"fuel,string"`
	Runtime Runtime `json:"runtime,omitzero"`
	// Resumable says that Module is the program's resumable form. The length of its segments does not affect the result.
	Resumable bool `json:"resumable,omitempty"`
}

// A Runtime identifies the interpreter of a script.
type Runtime struct {
	Name     string `json:"name"`
	Version  string `json:"version"`
	Shared   Sum    `json:"shared"`             // of its own files; see SumOfParts
	Bytecode bool   `json:"bytecode,omitempty"` // the jobs have received the packages' bytecode
}

// A File is an in-toto resource descriptor.
type File struct {
	Name   string `json:"name"`
	Digest struct {
		SHA256 Sum `json:"sha256"`
	} `json:"digest"`
}

// NewFile returns the descriptor for a path of this operating system.
func NewFile(path string, sum Sum) File {
	f := File{Name: filepath.ToSlash(path)}
	f.Digest.SHA256 = sum
	return f
}

// An Output is the outcome of a chunk.
type Output struct {
	SHA256  Sum    `json:"sha256,omitzero"`
	Size    uint64 `json:"size,omitempty"`
	Failure string `json:"failure,omitempty"` // the cause, if the chunk was omitted
	Stderr  string `json:"stderr,omitempty"`  // of a failed task, if a table shows it
}

// A Sum is a SHA-256 digest.
type Sum [sha256.Size]byte

// MarshalText returns the digest in hexadecimal.
func (s Sum) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, s[:]), nil }

// UnmarshalText is the inverse of MarshalText.
func (s *Sum) UnmarshalText(text []byte) error {
	if len(text) != hex.EncodedLen(len(s)) {
		return hex.ErrLength
	}
	_, err := hex.Decode(s[:], text)
	return err
}

// SumOfParts returns the digest of the concatenated digests of some blobs.
func SumOfParts[Blob interface{ GetSha256() []byte }](parts []Blob) Sum {
	h := sha256.New()
	for _, part := range parts {
		h.Write(part.GetSha256())
	}
	return Sum(h.Sum(nil))
}

// A List is a JSON array whose elements are counted and checked while they are decoded. Otherwise, a small file of
// empty objects could fill the memory.
type List[T any] []T

// UnmarshalJSON implements json.Unmarshaler.
func (l *List[T]) UnmarshalJSON(data []byte) error {
	*l = nil
	d := json.NewDecoder(bytes.NewReader(data))
	first, err := d.Token()
	if err != nil || first != nil && first != json.Delim('[') {
		return errors.New("want a list")
	}
	for d.More() {
		var item T
		if err := d.Decode(&item); err != nil {
			return err
		}
		checked, hasRules := any(item).(interface{ valid() bool })
		if len(*l) == maxItems || hasRules && !checked.valid() {
			return errors.New("a list is too long or has an invalid element")
		}
		*l = append(*l, item)
	}
	return nil
}

func (f File) valid() bool  { return IsRelative(f.Name) && f.Digest.SHA256 != Sum{} }
func (s Sum) valid() bool   { return s != Sum{} }
func (s Stage) valid() bool { return s.Module.valid() && !strings.ContainsAny(s.Runtime.Name, `/\`) }

func (o Output) valid() bool {
	if o.Failure != "" {
		return o.Size == 0 && !o.SHA256.valid()
	}
	return o.Size <= maxOutputBytes && o.SHA256.valid()
}

// IsRelative reports whether a statement can hold a path.
func IsRelative(path string) bool {
	return path != "" && path[0] != '/' && path[0] != '\\' && filepath.VolumeName(path) == "" && utf8.ValidString(path)
}

// An envelope is a DSSE envelope, without its signatures.
type envelope struct {
	PayloadType string `json:"payloadType"`
	Payload     string `json:"payload"`
	// Type is that of a statement. A file must not be one statement for some readers, and contain another for others.
	Type string `json:"_type"`
}

// Parse decodes a statement, which may be in a DSSE envelope. Its errors do not quote the data.
func Parse(data []byte) (*Statement, error) {
	var e envelope
	if json.Unmarshal(data, &e) != nil || e.PayloadType == "" {
		return parseStatement(data)
	}
	standard := strings.NewReplacer("-", "+", "_", "/", "=", "").Replace(e.Payload) // DSSE allows both alphabets.
	payload, err := base64.RawStdEncoding.DecodeString(standard)
	if err != nil || e.PayloadType != "application/vnd.in-toto+json" || e.Type != "" || !hasExactKeys[envelope](data) {
		return nil, errors.New("this is not a valid DSSE envelope with an in-toto Statement")
	}
	s, err := parseStatement(payload)
	if err == nil {
		s.enveloped = true
	}
	return s, err
}

func parseStatement(data []byte) (*Statement, error) {
	s := new(Statement)
	err := json.Unmarshal(data, s)
	switch {
	case s.PredicateType != "" && s.PredicateType != PredicateType:
		return nil, errors.New("this release does not know the statement's predicateType: use the release that wrote it")
	case err != nil || s.Type != StatementType || s.PredicateType == "" || !s.valid():
		return nil, errors.New("this is not a valid provenance file")
	case !hasExactKeys[Statement](data):
		return nil, errors.New("this is not a valid provenance file: it has a duplicate key, a key in the wrong case, too many keys or invalid UTF-8")
	}
	return s, nil
}

func (s *Statement) valid() bool {
	commandBytes := 0
	for _, word := range s.Command {
		commandBytes += len(word) + 1
	}
	return IsRelative(s.Directory) && len(s.Command) > 1 && commandBytes <= maxCommandBytes && len(s.Limits) <= MaxLimits &&
		len(s.Stages) > 0 && len(s.Chunks) > 0 && len(s.Outputs) > 0 && (!s.Concatenated || len(s.Subject) == 1) &&
		(len(s.Intermediate) == 0 || len(s.Intermediate) == len(s.Chunks))
}

// Encode returns the content of the provenance file. It refuses a statement that Parse would refuse.
func (s *Statement) Encode() ([]byte, error) {
	s.Type = StatementType
	s.PredicateType = PredicateType
	data, err := json.Marshal(s)
	if err != nil {
		return nil, err
	}
	if _, err := parseStatement(data); err != nil || len(data) >= MaxBytes {
		return nil, fmt.Errorf("a provenance file cannot describe this run of %d chunks and %d files: divide it into smaller runs",
			len(s.Chunks), len(s.Inputs)+len(s.Subject))
	}
	return append(data, '\n'), nil
}
