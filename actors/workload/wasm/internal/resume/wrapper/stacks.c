// This file resumes the frames of a program that can keep them on the stacks in its memory; see stacks.go.
//
// A stack begins with the size of its frames. They follow from the outermost, each with its header last, and grow towards the
// program's variables. The open calls of the running thread are, from the innermost, those on the engine's stack, the pending
// frames in the workspace, and the frames on its stack. The frame of shardy_run always stays pending, and so ends the
// program once the running thread has no other. Pauses and segments move calls only between the first two places, so
// nothing on a stack depends on them.
//
// The program can forge any frame on a stack. Each is checked and paid for when it is resumed, and runs alone.
#include "frames.h"

void RESUME(call)(u32 procedure);
__attribute__((noreturn)) void RESUME(overflow)(void);
u32 RESUME(stack_pointer)(void);
void RESUME(set_limit)(u32);
u32 RESUME(stack)(void);
void RESUME(set_stack)(u32);
u32 RESUME(wanted)(void);
void RESUME(clear_wanted)(void);
u32 RESUME(entry)(void);
u32 RESUME(handler)(void);
i64 RESUME(timer_stop)(void); // the value of the fuel counter below which the timer has expired
void RESUME(clear_timer)(void);
u32 RESUME(ignored_timer)(void); // whether the last stop was in a function that ignores the timer; it is then cleared
void RESUME(set_depth)(u32);
i64 RESUME(pause_stop)(void); // the argument of the last set_stop
void RESUME(set_next_stop)(i64);

enum { STACK_RESERVE = 256, HEADER = sizeof(struct frame) };
#define FROM_STACK (~0u)
#define SAVED_SIZE AT(u32, stack())

INLINE u32 saved_end(void) { return stack() + sizeof(u32) + SAVED_SIZE; }
INLINE u32 is_last(u32 pending) { return pending + AT(struct frame, pending).size == FRAMES_END; }
INLINE void update_limit(void) { set_limit(stack() + SAVED_SIZE + STACK_RESERVE); }
INLINE void update_stop(void) { set_next_stop(timer_stop() > pause_stop() ? timer_stop() : pause_stop()); }

// move_words is like move for distinct ranges. It is faster for the few words of a frame.
INLINE void move_words(u32 to, u32 from, u32 size) {
  for (u32 at = 0; at < size; at += sizeof(u32)) {
    AT(volatile u32, to + at) = AT(volatile u32, from + at);
    AT(volatile u32, from + at) = 0;
  }
}

// save moves all pending frames but the last to the stack, and returns the address of that one.
INLINE u32 save(u32 pending) {
  u32 last = pending;
  for (; !is_last(last); last += AT(struct frame, last).size) check_frame(AT(struct frame, last), FRAMES_END - last);
  u64 size = (u64)SAVED_SIZE + (last - pending);
  if (stack() + size + STACK_RESERVE > stack_pointer()) overflow();
  SAVED_SIZE = size;
  for (u32 end = saved_end(); pending < last;) {
    struct frame f = AT(struct frame, pending);
    check_frame(f, last - pending); // A stack within the workspace can have changed it.
    move_words(end - HEADER, pending, HEADER);
    end -= f.size;
    move_words(end, pending + HEADER, f.size - HEADER);
    pending += f.size;
  }
  return last;
}

// resume_saved runs the innermost frame on the stack.
INLINE void resume_saved(void) {
  u32 end = saved_end();
  struct frame f = AT(struct frame, end - HEADER);
  check_frame(f, SAVED_SIZE);
  if (f.function == run_number()) reject();
  SAVED_SIZE -= f.size;
  update_limit();
  move_words(CURRENT, end - HEADER, HEADER);
  move_words(CURRENT + HEADER, end - f.size, f.size - HEADER);
  set_depth(FROM_STACK);
  enter(f.function, f.site);
  charge(0);
}

// switch_stack continues with the wanted stack, which may be the current one.
INLINE void switch_stack(void) {
  set_stack(wanted());
  clear_wanted();
  update_limit();
  update_stop();
  if (!SAVED_SIZE) call(entry());
}

// interrupt runs the handler as if the innermost function had called it.
INLINE void interrupt(void) {
  clear_timer();
  update_limit();
  update_stop();
  call(handler());
}

u32 resume(u32 pending) {
  update_stop();
  for (;;) {
    while (pending < FRAMES_END && !stopped()) {
      if (is_last(pending) && SAVED_SIZE) resume_saved();
      else pending = resume_pending(pending);
    }
    u32 expired = !ignored_timer() && fuel() < timer_stop();
    if (!stopped() || (!wanted() && !expired)) return pending;
    pending = save(make_pending(pending));
    set_cursor(FRAMES);
    set_stopped(0);
    set_depth(0);
    if (wanted()) switch_stack();
    else interrupt();
  }
}
