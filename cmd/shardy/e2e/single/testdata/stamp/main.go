// Stamp writes its input to /out/copy, and the name and number of its chunk to /out/sub/stamp. It
// fails for the input "bad", and needs 100 MiB of memory for "large".
package main

import (
	"io"
	"log"
	"os"
)

var large []byte

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	log.SetFlags(0)
	input, err := io.ReadAll(os.Stdin)
	must(err)
	switch string(input) {
	case "bad":
		log.Print("cannot read <b>this</b>")
		os.Exit(3)
	case "large":
		large = make([]byte, 100<<20)
	}
	must(os.WriteFile("/out/copy", input, 0o666))
	must(os.Mkdir("/out/sub", 0o777))
	must(os.WriteFile("/out/sub/stamp", []byte(os.Getenv("SHARDY_FILE")+" "+os.Getenv("SHARDY_CHUNK")), 0o666))
}
