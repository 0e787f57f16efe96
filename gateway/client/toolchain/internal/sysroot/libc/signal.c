// This file delivers the signals that a program sends to itself, directly or with a timer.
#include "internal.h"
#include <setjmp.h>
#include <signal.h>
#include <sys/time.h>

static struct sigaction actions[_NSIG];
static sigset_t blocked, pending;

// The addresses of these functions are SIG_IGN and SIG_ERR.
void __SIG_IGN(int number) {}
void __SIG_ERR(int number) { abort(); }

static bool valid(int number) { return number > 0 && number < _NSIG; }
static sigset_t bit(int number) { return 1ULL << (number - 1); }

static int store(sigset_t *set, sigset_t value) {
  *set = value;
  return 0;
}

WEAK int sigemptyset(sigset_t *set) { return store(set, 0); }
WEAK int sigfillset(sigset_t *set) { return store(set, ~0ULL); }
WEAK int sigpending(sigset_t *set) { return store(set, pending); }
WEAK int sigaddset(sigset_t *set, int n) { return valid(n) ? store(set, *set | bit(n)) : fail_with(EINVAL); }
WEAK int sigdelset(sigset_t *set, int n) { return valid(n) ? store(set, *set & ~bit(n)) : fail_with(EINVAL); }
WEAK int sigismember(const sigset_t *set, int n) { return valid(n) ? !!(*set & bit(n)) : fail_with(EINVAL); }

static void handle(int number) {
  struct sigaction action = actions[number];
  if (action.sa_handler == SIG_IGN) return;
  if (action.sa_handler == SIG_DFL) {
    if (number == SIGCHLD || number == SIGCONT || number == SIGURG || number == SIGWINCH) return;
    __shardy_fail("the program was ended by a signal", strsignal(number));
  }
  sigset_t before = blocked;
  blocked |= action.sa_mask | (action.sa_flags & SA_NODEFER ? 0 : bit(number));
  if (action.sa_flags & SA_RESETHAND) actions[number] = (struct sigaction){0};
  if (action.sa_flags & SA_SIGINFO) action.sa_sigaction(number, &(siginfo_t){.si_signo = number}, NULL);
  else action.sa_handler(number);
  blocked = before;
}

static void deliver(void) {
  while (pending & ~blocked) {
    int number = __builtin_ctzll(pending & ~blocked) + 1;
    pending &= ~bit(number);
    handle(number);
  }
}

WEAK int raise(int number) {
  if (number && sigaddset(&pending, number)) return -1;
  deliver();
  return 0;
}

WEAK int kill(pid_t pid, int number) { return !pid || pid == getpid() ? raise(number) : fail_with(ESRCH); }

WEAK int sigaction(int number, const struct sigaction *action, struct sigaction *old) {
  if (!valid(number) || (action && (number == SIGKILL || number == SIGSTOP))) return fail_with(EINVAL);
  if (old) *old = actions[number];
  if (action) actions[number] = *action;
  return 0;
}

WEAK sighandler_t signal(int number, sighandler_t handler) {
  struct sigaction old;
  return sigaction(number, &(struct sigaction){.sa_handler = handler}, &old) ? SIG_ERR : old.sa_handler;
}

WEAK int sigprocmask(int how, const sigset_t *set, sigset_t *old) {
  if (old) *old = blocked;
  if (set) blocked = how == SIG_BLOCK ? blocked | *set : how == SIG_UNBLOCK ? blocked & ~*set : *set;
  blocked &= ~(bit(SIGKILL) | bit(SIGSTOP));
  deliver();
  return 0;
}

WEAK int pthread_sigmask(int how, const sigset_t *set, sigset_t *old) { return sigprocmask(how, set, old); }
WEAK int sigaltstack(const stack_t *stack, stack_t *old) { return fail_with(ENOSYS); }

struct __jmp_buf_tag *__shardy_save_mask(jmp_buf buffer, int save) {
  buffer->__fl = save;
  memcpy(buffer->__ss, &blocked, sizeof blocked);
  return buffer;
}

struct __jmp_buf_tag *__shardy_restore_mask(jmp_buf buffer) {
  if (buffer->__fl) memcpy(&blocked, buffer->__ss, sizeof blocked);
  return buffer;
}

// The times are in nanoseconds. A timer whose due time is 0 is off.
enum { TIMERS = 3 };
static struct { uint64_t due, interval; } timers[TIMERS];

static uint64_t fire_timers(void) {
  static const int signals[TIMERS] = {SIGALRM, SIGVTALRM, SIGPROF};
  uint64_t now = __shardy_now();
  for (int i = 0; i < TIMERS; i++) {
    if (!timers[i].due || timers[i].due > now) continue;
    timers[i].due = timers[i].interval ? now + timers[i].interval : 0;
    raise(signals[i]);
  }
  bool interrupts = actions[SIGALRM].sa_handler != SIG_IGN && !(blocked & bit(SIGALRM));
  return interrupts && timers[ITIMER_REAL].due > now ? timers[ITIMER_REAL].due - now : 0;
}

static uint64_t nanoseconds(struct timeval t) { return t.tv_sec * NANOSECONDS + t.tv_usec * 1000; }
static struct timeval timeval(uint64_t t) { return (struct timeval){t / NANOSECONDS, t % NANOSECONDS / 1000}; }

WEAK int getitimer(int which, struct itimerval *value) {
  if (which < 0 || which >= TIMERS) return fail_with(EINVAL);
  uint64_t now = __shardy_now();
  value->it_interval = timeval(timers[which].interval);
  value->it_value = timeval(timers[which].due > now ? timers[which].due - now : 0);
  return 0;
}

WEAK int setitimer(int which, const struct itimerval *value, struct itimerval *old) {
  if (getitimer(which, old ? old : &(struct itimerval){0})) return -1;
  uint64_t delay = nanoseconds(value->it_value);
  if (delay && !__shardy_on_clock) {
    __shardy_note("alarm", "a timer's signal arrives only when the program reads a clock or sleeps");
    __shardy_on_clock = fire_timers;
  }
  timers[which].due = delay ? __shardy_now() + delay : 0;
  timers[which].interval = nanoseconds(value->it_interval);
  return 0;
}

WEAK unsigned alarm(unsigned seconds) {
  struct itimerval old;
  setitimer(ITIMER_REAL, &(struct itimerval){.it_value.tv_sec = seconds}, &old);
  return old.it_value.tv_sec + (old.it_value.tv_usec > 0);
}

WEAK int pause(void) {
  if (!timers[ITIMER_REAL].due) __shardy_fail("pause", "no signal can arrive");
  uint64_t now = __shardy_now(), left = timers[ITIMER_REAL].due > now ? timers[ITIMER_REAL].due - now : 1;
  nanosleep(&(struct timespec){left / NANOSECONDS, left % NANOSECONDS}, NULL);
  return fail_with(EINTR);
}
