// const u32 *offer_steps(const u32 *first, const u32 *end, u8 *stack)
//
// A native worker replaces this function with an import, which may compute some of the steps from first on, and returns
// the step after them; see gateway/agent/sandbox/internal/native. It must be the program's first function, so that no
// other function gets a new index.
	.section	.text.offer_steps,"",@
	.globl	offer_steps
	.type	offer_steps,@function
offer_steps:
	.functype	offer_steps (i32, i32, i32) -> (i32)
	local.get	0
	end_function
