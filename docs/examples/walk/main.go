// Walk reads one seed per line, and prints each with the end point of a random walk of 100,000 steps.
package main

import (
	"bufio"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
)

func main() {
	log.SetFlags(0)
	in := bufio.NewScanner(os.Stdin)
	for in.Scan() {
		seed, err := strconv.ParseUint(in.Text(), 10, 64)
		if err != nil {
			log.Fatalf("%q is not a seed", in.Text())
		}
		random, position := rand.NewPCG(seed, 0), 0
		for range 100_000 {
			position += int(random.Uint64()&2) - 1
		}
		fmt.Println(seed, position)
	}
	if err := in.Err(); err != nil {
		log.Fatal(err)
	}
}
