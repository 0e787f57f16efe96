package sandbox

// codeForWazero replaces the sandbox's function. Like the workers of earlier releases, it leaves the module unchanged.
func codeForWazero(module []byte) []byte { return module }
