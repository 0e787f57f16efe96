package pool

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"strings"
)

// ErrMalformedInvitation is returned for a text that is not an invitation. It never quotes the text.
var ErrMalformedInvitation = errors.New(`not an invitation: want the whole text that "shardy pool invite" printed, which begins with "` + invitationPrefix + `"`)

// An invitation's text is invitationPrefix, the pool's name, a full stop and the secret in
// hexadecimal. It needs no escaping in a shell or a URL.
const invitationPrefix = "shardy-invitation."

// SecretSize is the number of random bytes in an invitation.
const SecretSize = 16

// FormatInvitation returns the text of an invitation to the named pool.
func FormatInvitation(name string, secret [SecretSize]byte) string {
	return invitationPrefix + name + "." + hex.EncodeToString(secret[:])
}

// ParseInvitation returns the pool that an invitation names, and the hash that the pool has recorded
// if the invitation is genuine.
func ParseInvitation(text string) (name string, sum [sha256.Size]byte, err error) {
	rest, prefixed := strings.CutPrefix(text, invitationPrefix)
	name, secret, _ := strings.Cut(rest, ".")
	if !prefixed || CheckName(name) != nil || len(secret) != 2*SecretSize ||
		strings.Trim(secret, "0123456789abcdef") != "" {
		return "", sum, ErrMalformedInvitation
	}
	return name, sha256.Sum256([]byte(text)), nil
}

// InvitationID returns the ID of the invitation with this hash.
func InvitationID(sum [sha256.Size]byte) string { return hex.EncodeToString(sum[:6]) }
