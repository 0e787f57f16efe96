// These are the edges of streams, complex and random numbers and waiting.
#include <chrono>
#include <complex>
#include <csignal>
#include <fstream>
#include <iostream>
#include <pthread.h>
#include <random>
#include <sstream>
#include <sys/mman.h>
#include <unistd.h>

struct Highest : std::mt19937 {
  result_type operator()() { return max(); }
};

int main() {
  double tiny, width;
  std::string rest;
  std::istringstream("1e-320 2.5x3") >> tiny >> width >> rest;
  std::cout << tiny << ' ' << width << ' ' << rest << '\n';

  std::ofstream("log") << "line";
  std::cout << std::ofstream("log", std::ios::app).tellp() << ' ' << std::chrono::system_clock::period::den << '\n';
  for (std::complex<double> z : {std::complex<double>(), {0, 1}, {-4, 0}, {3, -4}, {2, 0}})
    std::cout << pow(z, 0) << pow(z, 2) << pow(z, 1.5) << pow(z + 1.0, -3) << sqrt(z) << '\n';

  Highest highest;
  std::cout << std::mt19937(1)() * 1000 << ' ' << std::default_random_engine(5000000000)() << ' '
            << (std::uniform_real_distribution<float>()(highest) < 1) << '\n';

  char *page = (char *)mmap(nullptr, 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  page[9] = 1;
  madvise(page, 4096, MADV_DONTNEED);
  signal(SIGALRM, [](int) {});
  alarm(1);
  std::cout << int(page[9]) << ' ' << (sleep(1000) > 500) << '\n';

  pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
  pthread_condattr_t attributes;
  pthread_cond_t condition;
  pthread_condattr_init(&attributes);
  pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
  pthread_cond_init(&condition, &attributes);
  timespec end, now;
  clock_gettime(CLOCK_MONOTONIC, &end);
  end.tv_sec++;
  pthread_mutex_lock(&mutex);
  pthread_cond_timedwait(&condition, &mutex, &end);
  clock_gettime(CLOCK_MONOTONIC, &now);
  std::cout << (now.tv_sec >= end.tv_sec && now.tv_sec < end.tv_sec + 500) << '\n';
}
