// This file delivers the signals that a program sends to itself, directly or with a timer. A handler may jump out of its thread's
// calls, so it runs only within a call of this library, and never at the end of a turn.
#include "scheduler.h"
#include <sys/time.h>

static struct sigaction actions[_NSIG];
static sigset_t undirected;    // the pending signals that any thread may take
static struct queue listeners; // the threads that wait for a signal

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
WEAK int sigpending(sigset_t *set) { return store(set, undirected | __shardy_current->pending); }
WEAK int sigaddset(sigset_t *set, int n) { return valid(n) ? store(set, *set | bit(n)) : fail_with(EINVAL); }
WEAK int sigdelset(sigset_t *set, int n) { return valid(n) ? store(set, *set & ~bit(n)) : fail_with(EINVAL); }
WEAK int sigismember(const sigset_t *set, int n) { return valid(n) ? !!(*set & bit(n)) : fail_with(EINVAL); }

static bool is_ignored(int number) {
  if (actions[number].sa_handler != SIG_DFL) return actions[number].sa_handler == SIG_IGN;
  return number == SIGCHLD || number == SIGCONT || number == SIGURG || number == SIGWINCH;
}

static void handle(int number) {
  struct sigaction action = actions[number];
  if (is_ignored(number)) return;
  if (action.sa_handler == SIG_DFL) __shardy_fail("the program was ended by a signal", strsignal(number));
  pthread_t self = __shardy_current;
  sigset_t before = self->blocked;
  self->handled++;
  self->blocked |= action.sa_mask | (action.sa_flags & SA_NODEFER ? 0 : bit(number));
  if (action.sa_flags & SA_RESETHAND) actions[number] = (struct sigaction){0};
  if (action.sa_flags & SA_SIGINFO) action.sa_sigaction(number, &(siginfo_t){.si_signo = number}, NULL);
  else action.sa_handler(number);
  self->blocked = before;
  self->restarts = action.sa_flags & SA_RESTART;
}

// take removes one of the wanted signals from those that are pending for this thread. It returns 0 if there is none.
static int take(sigset_t wanted) {
  sigset_t *from = __shardy_current->pending & wanted ? &__shardy_current->pending : &undirected;
  int number = __builtin_ffsll(*from & wanted);
  if (number) *from &= ~bit(number);
  return number;
}

static void deliver(void) {
  for (int number; (number = take(~(__shardy_current->blocked | __shardy_current->awaited)));) handle(number);
}

static bool accepts(pthread_t t, int number) { return (~t->blocked | t->awaited) & bit(number); }

// ends_wait reports whether a signal would end a thread's wait now.
static bool ends_wait(pthread_t t, int number) {
  return t->waits && accepts(t, number) && (t->awaited & bit(number) || !is_ignored(number));
}

// choose_thread returns the waiting thread that a signal for the process interrupts. Without one, the first thread that is able to
// takes the signal. One that waits for it comes first. As on Linux, the main thread comes next, so no other is interrupted in its place.
static pthread_t choose_thread(int number) {
  pthread_t first = __shardy_live.first, t = first, chosen = NULL;
  bool is_for_main = !first->stack && accepts(first, number);
  do {
    if (ends_wait(t, number)) {
      if (t->queue == &listeners) return t;
      if (!chosen && (t == first || !is_for_main)) chosen = t;
    }
    t = t->links[LIVE].next;
  } while (t != first);
  return chosen;
}

// post makes a signal pending for a thread, or for all if that is null. It runs no handler.
static void post(pthread_t t, int number) {
  *(t ? &t->pending : &undirected) |= bit(number);
  if (!t) return;
  bool is_fatal = actions[number].sa_handler == SIG_DFL && !((t->blocked | t->awaited) & bit(number));
  if (is_fatal) handle(number);
  if (ends_wait(t, number)) __shardy_end_wait(t, EINTR);
}

static bool receive(void);

// send_signal returns 0 or EINVAL. Without a thread, it chooses one.
static int send_signal(pthread_t t, int number) {
  if (!valid(number)) return number ? EINVAL : 0;
  __shardy_on_clock = receive;
  post(t ?: choose_thread(number), number);
  deliver();
  return 0;
}

static int status_of(int error) { return error ? fail_with(error) : 0; }

WEAK int pthread_kill(pthread_t t, int number) { return t->ended ? 0 : send_signal(t, number); }
WEAK int raise(int number) { return status_of(send_signal(__shardy_current, number)); }
WEAK int kill(pid_t pid, int number) { return status_of(!pid || pid == getpid() ? send_signal(NULL, number) : ESRCH); }

WEAK int sigaction(int number, const struct sigaction *action, struct sigaction *old) {
  if (!valid(number) || (action && (number == SIGKILL || number == SIGSTOP))) return fail_with(EINVAL);
  if (old) *old = actions[number];
  if (action) actions[number] = *action;
  return 0;
}

WEAK sighandler_t signal(int number, sighandler_t handler) {
  struct sigaction old;
  return sigaction(number, &(struct sigaction){.sa_handler = handler, .sa_flags = SA_RESTART}, &old) ? SIG_ERR : old.sa_handler;
}

static void set_mask(sigset_t mask) {
  __shardy_current->blocked = mask & ~(bit(SIGKILL) | bit(SIGSTOP));
  deliver();
}

WEAK int sigprocmask(int how, const sigset_t *set, sigset_t *old) {
  sigset_t before = __shardy_current->blocked;
  sigset_t after = !set ? before : how == SIG_BLOCK ? before | *set : how == SIG_UNBLOCK ? before & ~*set : *set;
  if (old) *old = before;
  set_mask(after);
  return 0;
}

WEAK int pthread_sigmask(int how, const sigset_t *set, sigset_t *old) { return sigprocmask(how, set, old); }
WEAK int sigaltstack(const stack_t *stack, stack_t *old) { return fail_with(ENOSYS); }

struct __jmp_buf_tag *__shardy_save_mask(jmp_buf buffer, int save) {
  buffer->__fl = save;
  memcpy(buffer->__ss, &__shardy_current->blocked, sizeof(sigset_t));
  return buffer;
}

struct __jmp_buf_tag *__shardy_restore_mask(jmp_buf buffer) {
  if (buffer->__fl) memcpy(&__shardy_current->blocked, buffer->__ss, sizeof(sigset_t));
  return buffer;
}

// The times are in nanoseconds. A timer whose due time is 0 is off.
enum { TIMERS = 3 };
static struct { uint64_t due, interval; } timers[TIMERS];

// fire_timers is the value of __shardy_on_schedule. The timers of CPU time interrupt no wait.
static uint64_t fire_timers(void) {
  static const int signals[TIMERS] = {SIGALRM, SIGVTALRM, SIGPROF};
  for (int i = 0; i < TIMERS; i++) {
    if (!timers[i].due) continue;
    uint64_t now = __shardy_now();
    if (timers[i].due > now) continue;
    timers[i].due = timers[i].interval ? now + timers[i].interval : 0;
    post(i == ITIMER_REAL ? choose_thread(SIGALRM) : NULL, signals[i]);
  }
  return timers[ITIMER_REAL].due && choose_thread(SIGALRM) ? timers[ITIMER_REAL].due : FOREVER;
}

// receive is the value of __shardy_on_clock.
static bool receive(void) {
  pthread_t self = __shardy_current;
  unsigned handled = self->handled;
  sigset_t earlier = undirected;
  fire_timers();
  deliver();
  return self->handled != handled || undirected & ~earlier & self->awaited;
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
  if (delay && !__shardy_on_schedule) {
    __shardy_note("alarm", "a timer's signal arrives only when a thread reads a clock, sleeps or waits");
    __shardy_on_clock = receive;
    __shardy_on_schedule = fire_timers;
    __shardy_on_yield = __shardy_yield;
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

// await_signal returns when a signal may have arrived, or at a deadline.
static void await_signal(const char *function, uint64_t deadline) {
  if (deadline == FOREVER && !__shardy_on_yield) __shardy_fail(function, "no signal can arrive");
  pthread_testcancel();
  __shardy_wait(function, &listeners, deadline, CANCELLABLE);
}

static int suspend(const char *function, sigset_t mask) {
  pthread_t self = __shardy_current;
  sigset_t before = self->blocked;
  unsigned handled = self->handled;
  set_mask(mask);
  while (self->handled == handled) await_signal(function, FOREVER);
  set_mask(before);
  return fail_with(EINTR);
}

WEAK int sigsuspend(const sigset_t *mask) { return suspend(__func__, *mask); }
WEAK int pause(void) { return suspend(__func__, __shardy_current->blocked); }

WEAK int sigtimedwait(const sigset_t *set, siginfo_t *info, const struct timespec *timeout) {
  uint64_t deadline = FOREVER;
  if (timeout && timeout->tv_sec < INT32_MAX) deadline = __shardy_now() + timeout->tv_sec * NANOSECONDS + timeout->tv_nsec;
  __shardy_current->awaited = *set;
  int number = take(*set);
  for (bool late = false; !number && !late; late = __shardy_now() >= deadline) {
    await_signal("sigwait", deadline);
    number = take(*set);
  }
  __shardy_current->awaited = 0;
  if (number && info) *info = (siginfo_t){.si_signo = number};
  return number ?: fail_with(EAGAIN);
}

WEAK int sigwaitinfo(const sigset_t *set, siginfo_t *info) { return sigtimedwait(set, info, NULL); }

WEAK int sigwait(const sigset_t *set, int *number) {
  *number = sigtimedwait(set, NULL, NULL);
  return 0;
}
