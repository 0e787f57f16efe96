// Package dataset reads the input samples of a neural network and writes its results.
//
// [Open] detects the format of an input file: a table, a NumPy array (.npy or .npz) or an image. The file can supply the
// shapes that a model leaves open. A [Reader] then checks all its values against the network's inputs and returns
// [Samples], which are read on demand so that a large input need not fit in memory. A value that an input cannot hold is
// refused, and so is a table that can be read in two ways.
//
// A [Splitter] decodes the results, which are not trusted, and a [ResultWriter] formats them as CSV, JSON or NumPy arrays.
//
// Invalid input and invalid options are reported as an [InputError].
//
// This package is not offered to other programs, and may change in any release.
package dataset
