// Threads send signals to each other, and wait for them.
#define _GNU_SOURCE
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdio.h>
#include <sys/time.h>
#include <unistd.h>

static _Thread_local const char *name = "main";
static const char *volatile receiver;
static sem_t handled, started;
static pthread_barrier_t barrier;
static sigset_t user;
static volatile int released;

static void note(int number) {
  receiver = name;
  sem_post(&handled);
}

static void *kill_process(void *number) {
  name = "sender";
  kill(getpid(), (long)number);
  return NULL;
}

static void *block_everything(void *unused) {
  sigset_t all;
  sigfillset(&all);
  pthread_sigmask(SIG_BLOCK, &all, NULL);
  return NULL;
}

static void *wait_at_barrier(void *unused) {
  name = "waiter";
  sem_post(&started);
  pthread_barrier_wait(&barrier);
  printf("the barrier held: %d\n", released);
  return NULL;
}

static void *take_signals(void *unused) {
  for (int number = 0; number != SIGALRM; sem_post(&handled)) {
    sigwait(&user, &number);
    printf("sigwait took %d\n", number);
  }
  return NULL;
}

static void *spin(void *unused) {
  name = "spinner";
  while (!receiver) continue;
  return NULL;
}

static void *sleep_long(void *unused) {
  name = "sleeper";
  printf("the sleep was cut short: %d\n", sleep(600) > 0);
  released = 0;
  return NULL;
}

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t condition = PTHREAD_COND_INITIALIZER;

static void *notify_after_handler(void *unused) {
  while (sem_wait(&handled)) continue;
  usleep(1000);
  pthread_mutex_lock(&mutex);
  released = 1;
  pthread_cond_signal(&condition);
  pthread_mutex_unlock(&mutex);
  return NULL;
}

static pthread_t start(void *(*function)(void *), long argument) {
  pthread_t t;
  pthread_create(&t, NULL, function, (void *)argument);
  return t;
}

static void report(const char *step) {
  while (sem_wait(&handled)) continue;
  printf("%s: %s\n", step, receiver);
}

// Timers and other threads interrupt each kind of wait.
static void interrupt_waits(void) {
  struct itimerval soon = {.it_value.tv_usec = 50000};
  setitimer(ITIMER_REAL, &soon, NULL);
  printf("sem_wait is restarted: %d\n", sem_wait(&handled));

  sigaction(SIGALRM, &(struct sigaction){.sa_handler = note}, NULL);
  setitimer(ITIMER_REAL, &soon, NULL);
  printf("sem_wait is interrupted: %d\n", sem_wait(&started) < 0 && errno == EINTR);
  report("in sem_wait");

  setitimer(ITIMER_REAL, &soon, NULL);
  printf("poll is interrupted: %d\n", poll(NULL, 0, 600000) < 0 && errno == EINTR);
  report("in poll");

  receiver = NULL;
  pthread_t t = start(spin, 0);
  setitimer(ITIMER_REAL, &soon, NULL);
  pthread_join(t, NULL);
  report("in pthread_join");

  for (t = start(sleep_long, 0); released; usleep(1000)) pthread_kill(t, SIGUSR1);
  pthread_join(t, NULL);
  while (!sem_trywait(&handled)) continue;

  pthread_mutex_lock(&mutex);
  t = start(notify_after_handler, 0);
  setitimer(ITIMER_REAL, &soon, NULL);
  pthread_cond_wait(&condition, &mutex);
  printf("a handler does not end pthread_cond_wait: %d\n", released);
  pthread_mutex_unlock(&mutex);
  pthread_join(t, NULL);
}

int main(void) {
  sem_init(&handled, 0, 0);
  sem_init(&started, 0, 0);
  signal(SIGUSR1, note);
  signal(SIGALRM, note);
  pthread_join(start(block_everything, 0), NULL);
  raise(SIGUSR1);
  report("another thread's mask");

  pthread_barrier_init(&barrier, NULL, 2);
  pthread_t t = start(wait_at_barrier, 0);
  sem_wait(&started);
  pthread_kill(t, SIGUSR1);
  report("pthread_kill");
  usleep(1000);
  released = 1;
  pthread_barrier_wait(&barrier);
  pthread_join(t, NULL);

  interrupt_waits();

  sigset_t old, pending;
  sigemptyset(&user);
  sigaddset(&user, SIGUSR1);
  sigaddset(&user, SIGALRM);
  pthread_sigmask(SIG_BLOCK, &user, &old);
  pthread_join(start(kill_process, SIGUSR1), NULL);
  sigpending(&pending);
  printf("pending: %d\n", sigismember(&pending, SIGUSR1));
  sigsuspend(&old);
  report("sent before sigsuspend");

  t = start(kill_process, SIGUSR1);
  printf("interrupted: %d\n", sigsuspend(&old) < 0 && errno == EINTR);
  report("sent during sigsuspend");
  pthread_join(t, NULL);

  struct itimerval soon = {.it_value.tv_usec = 2000};
  setitimer(ITIMER_REAL, &soon, NULL);
  sigsuspend(&old);
  report("a timer");
  printf("timed out: %d\n", sigtimedwait(&user, NULL, &(struct timespec){0, 1000}) < 0 && errno == EAGAIN);

  t = start(take_signals, 0);
  kill(getpid(), SIGUSR1);
  sem_wait(&handled);
  setitimer(ITIMER_REAL, &soon, NULL);
  pthread_join(t, NULL);
}
