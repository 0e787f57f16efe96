// Package infercmd implements the infer command. It has the flags and prints the results of package inference.
package infercmd
