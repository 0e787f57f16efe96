package written

import (
	"crypto/tls"
	"fmt"
)

// maxPEM is the maximum size of a PEM file in bytes.
const maxPEM = 4 << 20

// PEM reads a file of certificates or keys. It removes a byte-order mark, which would make the PEM
// decoder skip the first block. A file that is not valid text is returned unchanged, because
// comments between the blocks may use any code page.
func PEM(name string) ([]byte, error) {
	data, err := File(name, maxPEM)
	if text, terr := Text(data); err == nil && terr == nil {
		return text, nil
	}
	return data, err
}

// KeyPair reads a certificate and its private key from the named PEM files.
func KeyPair(certificate, key string) (tls.Certificate, error) {
	c, err := PEM(certificate)
	if err != nil {
		return tls.Certificate{}, err
	}
	k, err := PEM(key)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(c, k)
	if err != nil {
		return pair, fmt.Errorf("%s, %s: %w", certificate, key, err)
	}
	return pair, nil
}
