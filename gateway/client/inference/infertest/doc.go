// Package infertest provides small ONNX networks and helper functions for the tests of neural network inference.
package infertest
