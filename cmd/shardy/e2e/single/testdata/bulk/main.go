// Bulk writes as many bytes as its argument says. They are random numbers whose seed is the SHA-256 of its input.
package main

import (
	"crypto/sha256"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
)

func main() {
	size, err := strconv.ParseInt(os.Args[1], 10, 64)
	hash := sha256.New()
	if err == nil {
		_, err = io.Copy(hash, os.Stdin)
	}
	if err == nil {
		_, err = io.CopyN(os.Stdout, rand.NewChaCha8([32]byte(hash.Sum(nil))), size)
	}
	if err != nil {
		log.Fatal(err)
	}
}
