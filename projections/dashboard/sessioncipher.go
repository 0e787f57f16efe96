package dashboard

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"encoding/json"
	"strings"
	"time"
)

// sessionCipher encrypts a session into its cookie, so that the session is valid on every process
// with the same key. A logout takes effect only in the process that handles it. The other processes
// accept a copy of the cookie until the session expires.
type sessionCipher struct{ aead cipher.AEAD }

// sealedSession is the encrypted part of a cookie, which follows the session ID.
type sealedSession struct {
	Viewer  Viewer
	Expires time.Time
}

// newSessionCipher returns a cipher for key, or nil if key is nil.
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

// seal returns the cookie value for a session. If s is nil, the value is just the ID.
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

// open decrypts the cookie of a session that another process created. It reports false if s is nil
// or the cookie is invalid.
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
