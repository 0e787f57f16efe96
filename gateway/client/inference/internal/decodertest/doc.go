// Package decodertest tests the plans of language models in the sandbox, on tokens instead of texts.
//
// It compares them with a plain implementation in float64, and with llama.cpp if llama-server is on the PATH. The tests of a trained
// model need stories260K.gguf in the directory that LANGUAGE_MODELS names.
package decodertest
