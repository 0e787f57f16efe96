// Hoard has a large state for a long time. It fills as many bytes as its first argument says with random numbers, whose seed
// is the SHA-256 of its input. It then uses fuel for the duration in its second argument, and writes those bytes.
package main

import (
	"crypto/sha256"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
	"time"
)

// idle executes 60,000 instructions that cost fuel, but no time.
func idle()

func burn(d time.Duration) {
	for began := time.Now(); time.Since(began) < d; { // The clock follows the fuel.
		for range 100_000 {
			idle()
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	hash := sha256.New()
	must(io.Copy(hash, os.Stdin))
	hoard := make([]byte, must(strconv.Atoi(os.Args[1])))
	must(rand.NewChaCha8([32]byte(hash.Sum(nil))).Read(hoard))
	burn(must(time.ParseDuration(os.Args[2])))
	must(os.Stdout.Write(hoard))
}
