package checks

import (
	"crypto/hmac"
	"crypto/sha256"
)

// secret returns the secret from which ringers, samples and the draws of allowances are derived. It is
// empty if RingerKey is.
func (c *Config) secret() []byte { return c.secretAfter(len(c.Restores)) }

// secretAfter returns the secret that was in use after the given number of restores.
func (c *Config) secretAfter(restores int) []byte {
	if restores == 0 || len(c.RingerKey) == 0 {
		return c.RingerKey
	}
	mac := hmac.New(sha256.New, c.RingerKey)
	mac.Write([]byte("restore\x00" + c.Restores[restores-1]))
	return mac.Sum(nil)
}
