// Package infercmd implements the infer and generate commands. It has the flags and prints the results of package inference.
package infercmd
