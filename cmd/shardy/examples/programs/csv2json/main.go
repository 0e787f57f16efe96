// Command csv2json converts a CSV table to JSON, one line per record. To run it as a job, build it
// for WASI:
//
//	GOOS=wasip1 GOARCH=wasm go build -o csv2json.wasm main.go
//	shardy run csv2json.wasm --input input.csv --split csv
package main

import (
	"bufio"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
)

func main() {
	if err := convert(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "csv2json:", err)
		os.Exit(1)
	}
}

func convert(from io.Reader, to io.Writer) error {
	table := csv.NewReader(from)
	names, err := table.Read()
	if err != nil {
		return fmt.Errorf("header: %w", err)
	}
	out := bufio.NewWriter(to)
	lines := json.NewEncoder(out)
	for {
		record, err := table.Read()
		if errors.Is(err, io.EOF) {
			return out.Flush()
		}
		if err != nil {
			return err
		}
		object := make(map[string]any, len(names))
		for i, text := range record {
			object[names[i]] = text
			if n, err := strconv.ParseFloat(text, 64); err == nil {
				object[names[i]] = n
			}
		}
		if err := lines.Encode(object); err != nil {
			return err
		}
	}
}
