# Inserts "if (jpeg_unwinding) return 0;" after every call in clang's WebAssembly assembly. See unwind.c.
{ print }

# A function's body begins with a line such as ".functype name (i32, i32) -> (i32)".
$1 == ".functype" {
	result = $NF
	gsub(/[()]/, "", result)
}

$1 == "call" || $1 == "call_indirect" {
	print "i32.const 0"
	print "i32.load jpeg_unwinding"
	print "if"
	if (result != "") print result ".const 0"
	print "return"
	print "end_if"
}
