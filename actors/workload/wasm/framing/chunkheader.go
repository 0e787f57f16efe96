package framing

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strings"
)

// HeaderRewriter is the first wasm.RewriterVersion whose host reads arguments and files.
const HeaderRewriter = 10

const (
	argumentTag = "=a"
	fileTag     = "=f"
)

// A Header holds the settings of one task. Its strings must not contain zero bytes.
type Header struct {
	Env   []string // NAME=VALUE
	Args  []string
	Files []File
}

// A File is a file of one task.
type File struct {
	Path string // relative, with slashes, and without the elements . and ..
	Data []byte
}

// Append appends the encoded header to b.
func (h Header) Append(b []byte) []byte {
	for _, v := range h.Env {
		b = appendEntry(b, "", v)
	}
	for _, arg := range h.Args {
		b = appendEntry(b, argumentTag, arg)
	}
	for _, f := range h.Files {
		b = append(AppendFileEntry(b, f.Path, uint32(len(f.Data))), f.Data...)
	}
	return append(b, 0)
}

// AppendFileEntry appends the bytes that precede a file's data in a header. The files come last, before a zero byte.
func AppendFileEntry(b []byte, path string, size uint32) []byte {
	return binary.LittleEndian.AppendUint32(appendEntry(b, fileTag, path), size)
}

func appendEntry(b []byte, tag, text string) []byte {
	b = append(b, tag...)
	b = append(b, text...)
	return append(b, 0)
}

var errMalformed = errors.New("the chunk does not begin with variables, arguments and files, as --chunk-env requires")

// CutHeader returns the header of a chunk and the input that follows it. It does not check the paths.
func CutHeader(chunk []byte) (h Header, input []byte, err error) {
	for {
		entry, rest, terminated := bytes.Cut(chunk, []byte{0})
		switch text := string(entry); {
		case !terminated:
			return h, nil, errMalformed
		case text == "":
			return h, rest, nil
		case strings.Index(text, "=") > 0:
			h.Env = append(h.Env, text)
		case strings.HasPrefix(text, argumentTag):
			h.Args = append(h.Args, text[len(argumentTag):])
		case strings.HasPrefix(text, fileTag) && len(rest) >= 4:
			end := 4 + uint64(binary.LittleEndian.Uint32(rest))
			if end > uint64(len(rest)) {
				return h, nil, errMalformed
			}
			h.Files = append(h.Files, File{Path: text[len(fileTag):], Data: rest[4:end]})
			rest = rest[end:]
		default:
			return h, nil, errMalformed
		}
		chunk = rest
	}
}
