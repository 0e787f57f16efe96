// This header has the declarations of the runtime for the code that LLVM generates for OpenMP.
#pragma once
#include "scheduler.h"
#include <omp.h>

// A region begins with the settings of the member that has begun it. A change lasts until the region ends.
struct settings {
  int size; // of the next teams, or 0 for that of the environment
  bool dynamic;
  omp_sched_t schedule; // or 0 for dynamic chunks of one iteration
  int chunk;
};

// A team runs a parallel region. Its counters never start again, so that a member may be several constructs ahead.
struct team {
  int size, level;
  bool active; // It or an outer team has several members.
  struct settings settings;
  void *body, **shared;
  int count; // of the shared variables

  pthread_barrier_t barrier;
  uint64_t singles;     // the single constructs that have been taken
  uint64_t handed_out;  // the iterations of dynamic loops that have been taken
  uint64_t turn;        // the iterations of ordered loops that have ended
  struct queue ordered; // the members that wait for their turn
  void *broadcast;      // the variables of a copyprivate clause
};

// A share is a member's next chunk of a loop, whose iterations are numbered from 0.
struct share {
  uint64_t first, count, stride;
  bool last; // The member has the last iteration.
};

// A loop is one whose chunks a member requests one by one.
struct loop {
  int kind;
  int64_t lower, step;
  uint64_t iterations, chunk;
  struct share share;           // if it is static
  uint64_t start, ordered_start; // the values of the team's counters at its first iteration
  uint64_t ticket;              // the team's turn at which the current iteration may run its ordered region
};

struct member {
  struct team *team;
  int number;
  struct settings settings;
  uint64_t singles, dynamic_iterations, ordered_iterations; // those that it has met
  struct loop loop;
};

// __shardy_member returns the current thread's part in the innermost team.
struct member *__shardy_member(void);
