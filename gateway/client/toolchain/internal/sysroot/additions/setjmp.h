/* The compiler recognises only setjmp and longjmp. */
#ifndef sigsetjmp
#include <sys/cdefs.h>
__BEGIN_DECLS
struct __jmp_buf_tag *__shardy_save_mask(jmp_buf, int);
struct __jmp_buf_tag *__shardy_restore_mask(jmp_buf);
__END_DECLS
#define _setjmp setjmp
#define _longjmp longjmp
#define sigsetjmp(buffer, save) setjmp(__shardy_save_mask(buffer, save))
#define siglongjmp(buffer, value) longjmp(__shardy_restore_mask(buffer), value)
#endif
