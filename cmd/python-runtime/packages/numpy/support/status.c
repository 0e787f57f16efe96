// WebAssembly has no floating-point status flags. NumPy also sets them itself, to report a singular matrix, a division
// of integers by zero or an overflow of integer scalars. The linker redirects its functions to these.
enum { DIVIDE_BY_ZERO = 1, OVERFLOW = 2, UNDERFLOW = 4, INVALID = 8 }; // the values of NPY_FPE_*

static int status;

void __wrap_npy_set_floatstatus_divbyzero(void) { status |= DIVIDE_BY_ZERO; }
void __wrap_npy_set_floatstatus_overflow(void) { status |= OVERFLOW; }
void __wrap_npy_set_floatstatus_underflow(void) { status |= UNDERFLOW; }
void __wrap_npy_set_floatstatus_invalid(void) { status |= INVALID; }

int __wrap_npy_get_floatstatus_barrier(char *unused) { return status; }

int __wrap_npy_clear_floatstatus_barrier(char *unused) {
  int previous = status;
  status = 0;
  return previous;
}
