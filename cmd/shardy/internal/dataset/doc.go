// Package dataset reads the input samples of a neural network and writes its results.
//
// A [Reader] accepts CSV tables, NumPy arrays (.npy and .npz), and images. It checks them against the
// network's inputs and returns [Samples], which are read on demand so that a large input need not fit in memory.
// A [ResultWriter] formats the network's outputs as CSV, JSON or a NumPy array.
//
// Invalid input and invalid options are reported as an [InputError].
package dataset
