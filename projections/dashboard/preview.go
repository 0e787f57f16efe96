package dashboard

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"image"
	_ "image/gif" // decoders for the image formats that an output may have
	_ "image/jpeg"
	"image/png"
	"io"
	"math"
	"net/http"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// blobReader reads job inputs and outputs for previews and downloads.
type blobReader struct {
	blobs Blobs // nil if this process has no blob store
}

// Limits of previews.
const (
	maxPreviewBytes = 64 << 10 // bytes read for a text, numeric or hex preview
	maxImageBytes   = 4 << 20  // size of an image file
	maxPixels       = 4 << 20
	maxNumbers      = 64
	maxDump         = 2 << 10
	maxShownText    = 8 << 10 // bytes of text shown
)

// preview is the displayed form of an input or output. It never contains markup.
type preview struct {
	Name     string
	Hash     string
	Size     uint64
	Download string // download link; empty if the content is not available
	Image    string // link to the content as an image
	Width    int
	Height   int
	Numbers  []string
	Text     string
	Dump     string
	Note     string // why the content is missing or incomplete
}

// preview builds the preview of a blob. The raw bytes are served at path, and the image, if any, at
// path + ".png".
func (br blobReader) preview(ctx context.Context, name string, ref *eventv1.BlobRef, spec *eventv1.OutputSpec, path string) preview {
	p := preview{Name: name, Size: ref.GetSize(), Hash: hex.EncodeToString(ref.GetSha256())}
	switch {
	case len(ref.GetSha256()) != 32:
		p.Note = "There is no content."
		return p
	case br.blobs == nil:
		p.Note = "This process has no blob store."
		return p
	}
	p.Download = path
	head, err := br.readPrefix(ctx, ref, maxPreviewBytes)
	if err != nil {
		p.Note = blobErrorText(err)
		return p
	}
	whole := uint64(len(head)) == ref.Size
	if kind, size, ok := detectImage(head); ok && ref.Size <= maxImageBytes && size.X*size.Y <= maxPixels {
		p.Image, p.Width, p.Height = path+".png", size.X, size.Y
		p.Note = "A " + strings.ToUpper(kind) + " file, re-encoded as PNG."
		return p
	}
	if numbers := decodeNumbers(head, spec.GetDtype()); len(numbers) > 0 {
		p.Numbers = numbers
		element, _ := job.ElementSize(spec.GetDtype()) // the type is valid, or numbers would be empty
		if total := ref.Size / element; total > uint64(len(numbers)) {
			p.Note = fmt.Sprintf("The first %d of %s numbers.", len(numbers), formatCount(total))
		}
		return p
	}
	if text, ok := decodeText(head, whole); ok {
		p.Text = clipText(text, maxShownText)
		if len(text) > maxShownText || !whole {
			p.Note = "Only the start of the text is shown."
		}
		return p
	}
	p.Dump = hexDump(head[:min(len(head), maxDump)])
	if ref.Size > maxDump {
		p.Note = fmt.Sprintf("The first %s.", formatBytes(maxDump))
	}
	return p
}

func blobErrorText(err error) string {
	if errors.Is(err, blobs.ErrNotFound) {
		return "The content is not in the blob store."
	}
	return "The blob store is unavailable."
}

// readPrefix reads at most limit bytes from the start of a blob.
func (br blobReader) readPrefix(ctx context.Context, ref *eventv1.BlobRef, limit int64) ([]byte, error) {
	if len(ref.GetSha256()) != 32 || br.blobs == nil {
		return nil, blobs.ErrNotFound
	}
	content, _, err := br.blobs.Open(ctx, [32]byte(ref.Sha256))
	if err != nil {
		return nil, err
	}
	defer content.Close()
	return io.ReadAll(io.LimitReader(content, limit))
}

// detectImage returns the format and dimensions of the image file that starts with head.
func detectImage(head []byte) (kind string, size image.Point, ok bool) {
	cfg, kind, err := image.DecodeConfig(bytes.NewReader(head))
	if err != nil || cfg.Width <= 0 || cfg.Height <= 0 || cfg.Width > maxPixels || cfg.Height > maxPixels {
		return "", image.Point{}, false
	}
	return kind, image.Pt(cfg.Width, cfg.Height), true
}

// reencodeImage decodes an image file and encodes it as PNG, so that only the pixels of an
// untrusted file reach the browser.
func reencodeImage(data []byte) ([]byte, error) {
	_, size, ok := detectImage(data)
	if !ok || size.X*size.Y > maxPixels {
		return nil, errNotFound
	}
	img, _, err := image.Decode(bytes.NewReader(data))
	if err != nil {
		return nil, errNotFound
	}
	return encodePNG(img)
}

func encodePNG(img image.Image) ([]byte, error) {
	var b bytes.Buffer
	enc := png.Encoder{CompressionLevel: png.BestSpeed}
	if err := enc.Encode(&b, img); err != nil {
		return nil, fmt.Errorf("encode image: %w", err)
	}
	return b.Bytes(), nil
}

// decodeNumbers formats up to maxNumbers leading elements of a little-endian array of type t.
func decodeNumbers(data []byte, t eventv1.ElementType) []string {
	element, _ := job.ElementSize(t)
	if element == 0 {
		return nil
	}
	size := int(element) // at most 8
	var out []string
	for i := 0; i+size <= len(data) && len(out) < maxNumbers; i += size {
		out = append(out, formatElement(data[i:i+size], t))
	}
	return out
}

func formatElement(b []byte, t eventv1.ElementType) string {
	le := binary.LittleEndian
	switch t {
	case eventv1.ElementType_ELEMENT_TYPE_U8:
		return strconv.Itoa(int(b[0]))
	case eventv1.ElementType_ELEMENT_TYPE_I8:
		return strconv.Itoa(int(int8(b[0])))
	case eventv1.ElementType_ELEMENT_TYPE_U16:
		return strconv.Itoa(int(le.Uint16(b)))
	case eventv1.ElementType_ELEMENT_TYPE_I16:
		return strconv.Itoa(int(int16(le.Uint16(b))))
	case eventv1.ElementType_ELEMENT_TYPE_U32:
		return strconv.FormatUint(uint64(le.Uint32(b)), 10)
	case eventv1.ElementType_ELEMENT_TYPE_I32:
		return strconv.Itoa(int(int32(le.Uint32(b))))
	case eventv1.ElementType_ELEMENT_TYPE_U64:
		return strconv.FormatUint(le.Uint64(b), 10)
	case eventv1.ElementType_ELEMENT_TYPE_I64:
		return strconv.FormatInt(int64(le.Uint64(b)), 10)
	case eventv1.ElementType_ELEMENT_TYPE_F32:
		return strconv.FormatFloat(float64(math.Float32frombits(le.Uint32(b))), 'g', -1, 32)
	}
	return strconv.FormatFloat(math.Float64frombits(le.Uint64(b)), 'g', -1, 64)
}

// decodeText returns data as a string if it is printable UTF-8. If whole is false, data is a prefix
// and may end in a partial character.
func decodeText(data []byte, whole bool) (string, bool) {
	if len(data) == 0 {
		return "", false
	}
	if !whole {
		for i := 0; i < utf8.UTFMax && len(data) > 0 && !utf8.Valid(data); i++ {
			data = data[:len(data)-1]
		}
	}
	if !utf8.Valid(data) {
		return "", false
	}
	for _, r := range string(data) {
		if unicode.IsControl(r) && r != '\n' && r != '\t' && r != '\r' {
			return "", false
		}
	}
	return string(data), true
}

// hexDump formats data as a hex dump with an ASCII column, 16 bytes per line.
func hexDump(data []byte) string {
	if len(data) == 0 {
		return "no bytes"
	}
	var b strings.Builder
	for at := 0; at < len(data); at += 16 {
		line := data[at:min(at+16, len(data))]
		fmt.Fprintf(&b, "%06x  ", at)
		for i := range 16 {
			if i < len(line) {
				fmt.Fprintf(&b, "%02x ", line[i])
			} else {
				b.WriteString("   ")
			}
			if i == 7 {
				b.WriteByte(' ')
			}
		}
		b.WriteByte(' ')
		for _, c := range line {
			if c < 0x20 || c >= 0x7f {
				c = '.'
			}
			b.WriteByte(c)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// setUntrustedContentHeaders sets headers that make untrusted bytes harmless. The browser does not
// display them, and would run nothing in them if it did.
func setUntrustedContentHeaders(h http.Header) {
	h.Set("Content-Type", "application/octet-stream")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Security-Policy", "default-src 'none'; sandbox")
	h.Set("Cache-Control", "private, no-store")
}

// sendBlob sends a blob as a download with the given file name.
func (br blobReader) sendBlob(w http.ResponseWriter, r *http.Request, ref *eventv1.BlobRef, file string) error {
	if len(ref.GetSha256()) != 32 || br.blobs == nil {
		return errNotFound
	}
	content, size, err := br.blobs.Open(r.Context(), [32]byte(ref.Sha256))
	if errors.Is(err, blobs.ErrNotFound) {
		return errNotFound
	}
	if err != nil {
		return err
	}
	defer content.Close()
	setUntrustedContentHeaders(w.Header())
	w.Header().Set("Content-Disposition", `attachment; filename="`+file+`"`)
	w.Header().Set("Content-Length", strconv.FormatInt(size, 10))
	// If the copy fails or ends early, abort the connection so that the client cannot mistake a
	// truncated or corrupt blob for a complete file.
	if n, err := io.Copy(w, content); err != nil || n != size {
		panic(http.ErrAbortHandler)
	}
	return nil
}

// sendImage sends an untrusted image file after re-encoding it.
func (br blobReader) sendImage(w http.ResponseWriter, r *http.Request, ref *eventv1.BlobRef) error {
	if ref.GetSize() > maxImageBytes {
		return errNotFound
	}
	data, err := br.readPrefix(r.Context(), ref, maxImageBytes+1)
	if errors.Is(err, blobs.ErrNotFound) {
		return errNotFound
	}
	if err != nil {
		return err
	}
	out, err := reencodeImage(data)
	if err != nil {
		return err
	}
	return sendPNG(w, out)
}

func sendPNG(w http.ResponseWriter, data []byte) error {
	setUntrustedContentHeaders(w.Header())
	w.Header().Set("Content-Type", "image/png")
	w.Header().Set("Content-Length", strconv.Itoa(len(data)))
	_, _ = w.Write(data) // a failure means that the client has disconnected
	return nil
}

func (br blobReader) copyBlob(w io.Writer, r *http.Request, ref *eventv1.BlobRef) error {
	if len(ref.GetSha256()) != 32 {
		return fmt.Errorf("%w: a blob reference in an event has no valid SHA-256", events.ErrMalformed)
	}
	content, size, err := br.blobs.Open(r.Context(), [32]byte(ref.Sha256))
	if err != nil {
		return err
	}
	defer content.Close()
	n, err := io.Copy(w, content)
	if err == nil && n != size {
		err = io.ErrUnexpectedEOF
	}
	return err
}
