package dashboard

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"encoding/json"
	"strings"
	"time"
)

// loginBox writes a login into its cookie, so that it holds at every process that has the same key. It is ended by the browser,
// which forgets the cookie, and by its age.
type sessionCipher struct{ aead cipher.AEAD }

// sealed is what a cookie carries beside the session's id.
type sealedSession struct {
	Viewer  Viewer
	Expires time.Time
}

// newLoginBox returns nil without a key.
func newSessionCipher(key []byte) (*sessionCipher, error) {
	if key == nil {
		return nil, nil
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	box, err := cipher.NewGCMWithRandomNonce(block)
	return &sessionCipher{box}, err
}

// close returns the cookie of a session.
func (s *sessionCipher) seal(id string, v Viewer, expires time.Time) (cookie string, err error) {
	if s == nil {
		return id, nil
	}
	data, err := json.Marshal(sealedSession{v, expires})
	if err != nil {
		return "", err
	}
	return id + "." + base64.RawURLEncoding.EncodeToString(s.aead.Seal(nil, nil, data, []byte(id))), nil
}

// open returns what a cookie says of a session that began at another process.
func (s *sessionCipher) open(cookie string) (v sealedSession, ok bool) {
	id, rest, _ := strings.Cut(cookie, ".")
	if s == nil {
		return v, false
	}
	data, err := base64.RawURLEncoding.DecodeString(rest)
	if err == nil {
		data, err = s.aead.Open(nil, nil, data, []byte(id))
	}
	return v, err == nil && json.Unmarshal(data, &v) == nil
}
