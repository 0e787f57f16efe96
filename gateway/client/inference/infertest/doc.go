// Package infertest provides small ONNX networks and helper functions for the tests of neural network inference.
//
// This package is not offered to other programs, and may change in any release.
package infertest
