// Package inference compiles neural networks into work that untrusted workers can compute and compare.
package inference
