// Sum adds up the counts of equal keys in lines of a key and a count. Its output has the same form as
// its input, so it can serve as every level of a reduction.
package main

import (
	"bufio"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
)

func main() {
	log.SetFlags(0)
	sums := map[string]int64{}
	in := bufio.NewScanner(os.Stdin)
	for in.Scan() {
		key, count, _ := strings.Cut(in.Text(), " ")
		n, err := strconv.ParseInt(count, 10, 64)
		if err != nil {
			log.Fatalf("%q is not a key and a count", in.Text())
		}
		sums[key] += n
	}
	if err := in.Err(); err != nil {
		log.Fatal(err)
	}
	out := bufio.NewWriter(os.Stdout)
	for _, key := range slices.Sorted(maps.Keys(sums)) {
		fmt.Fprintln(out, key, sums[key])
	}
	if err := out.Flush(); err != nil {
		log.Fatal(err)
	}
}
