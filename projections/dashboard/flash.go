package dashboard

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"time"

	"github.com/shardy-network/orchestrator/events/phrase"
)

// flash is a one-time message that reports the outcome of an action on the next page.
type flash struct {
	Kind string // flashDone or flashRefused
	Text string
}

// The kinds of flash. Each value is also a CSS class.
const (
	flashDone    = "done"
	flashRefused = "refused"
)

const flashAge = time.Minute

// flashStore carries a flash to the next page in a signed cookie.
type flashStore struct {
	key     [32]byte // HMAC key
	cookies cookieWriter
}

// newFlashStore derives the signing key from loginKey, so that processes that share logins also
// accept each other's flashes. If loginKey is nil, the signing key is random.
func newFlashStore(loginKey []byte, cookies cookieWriter) *flashStore {
	s := &flashStore{cookies: cookies}
	if loginKey != nil {
		s.key = sha256.Sum256(append([]byte("flash"), loginKey...))
	} else {
		rand.Read(s.key[:]) // never fails
	}
	return s
}

// set stores f in a signed cookie.
func (s *flashStore) set(w http.ResponseWriter, r *http.Request, f flash) {
	f.Text = phrase.Clip(sanitize(f.Text), 400)
	text, err := json.Marshal(f)
	if err != nil {
		return
	}
	signed := append(s.sign(text), text...)
	s.cookies.set(w, r, flashCookie, base64.RawURLEncoding.EncodeToString(signed), flashAge, false)
}

func (s *flashStore) sign(text []byte) []byte {
	m := hmac.New(sha256.New, s.key[:])
	m.Write(text)
	return m.Sum(nil)
}

// pop returns the request's flash and deletes its cookie. It returns nil if there is no validly
// signed flash.
func (s *flashStore) pop(w http.ResponseWriter, r *http.Request) *flash {
	c, err := r.Cookie(flashCookie)
	if err != nil {
		return nil
	}
	s.cookies.set(w, r, flashCookie, "", 0, false)
	raw, err := base64.RawURLEncoding.DecodeString(c.Value)
	if err != nil || len(raw) < sha256.Size || !hmac.Equal(raw[:sha256.Size], s.sign(raw[sha256.Size:])) {
		return nil
	}
	var f flash
	if json.Unmarshal(raw[sha256.Size:], &f) != nil {
		return nil
	}
	return &f
}
