// These threads wait for each other in the ways of the C++ library, and throw exceptions while others are catching theirs.
#include <atomic>
#include <condition_variable>
#include <cstdio>
#include <functional>
#include <future>
#include <queue>
#include <shared_mutex>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>
using namespace std::chrono_literals;

class Pool {
  std::mutex lock;
  std::condition_variable has_work, has_space;
  std::queue<std::function<void()>> work;
  std::vector<std::thread> threads;

  void serve() {
    for (;;) {
      std::unique_lock<std::mutex> held(lock);
      has_work.wait(held, [&] { return !work.empty(); });
      auto task = work.front();
      if (!task) return has_work.notify_one();
      work.pop();
      has_space.notify_one();
      held.unlock();
      task();
    }
  }

 public:
  explicit Pool(int size) {
    while (size--) threads.emplace_back([this] { serve(); });
  }
  ~Pool() {
    add(nullptr);
    for (auto &t : threads) t.join();
  }
  void add(std::function<void()> task) {
    std::unique_lock<std::mutex> held(lock);
    has_space.wait(held, [&] { return work.size() < 2; });
    work.push(task);
    has_work.notify_one();
  }
};

static unsigned long churn(unsigned long x, int steps) {
  while (steps--) x = (x ^ x >> 29) * 6364136223846793005u + 1;
  return x;
}

static std::atomic<int> initialisations;
static thread_local std::string own = "thread ";

// The initialiser takes several turns.
static unsigned long constant() {
  static unsigned long value = churn(++initialisations, 5000000);
  return value;
}

static unsigned long survive(int n) {
  try {
    throw std::runtime_error(std::to_string(n));
  } catch (...) {
    own += std::to_string(n);
    unsigned long x = churn(constant(), 1000000);
    try {
      throw;
    } catch (const std::exception &e) {
      return x * std::stoi(e.what()) + (own.back() == '0' + n % 10);
    }
  }
}

int main() {
  std::atomic<unsigned long> total{0};
  std::shared_mutex guard;
  std::vector<std::string> names;
  {
    Pool pool(4);
    for (int n = 0; n < 12; n++) pool.add([&, n] { total += survive(n); });
    for (int n = 0; n < 5000; n++)
      pool.add([&, n] {
        std::unique_lock<std::shared_mutex> held(guard);
        names.push_back(std::string(n % 100, 'x'));
      });
  }
  printf("%lu %d %zu [%s]\n", total.load(), initialisations.load(), names.size(), own.c_str());

  std::atomic<int> turn{0};
  auto spin = [&](int parity) {
    for (int n = parity; n < 10; n += 2) {
      while (turn.load(std::memory_order_relaxed) != n) {}
      turn++;
    }
  };
  std::thread odd(spin, 1);
  spin(0);
  odd.join();

  std::promise<int> late;
  auto answer = late.get_future();
  printf("%d %d", turn.load(), answer.wait_for(5ms) == std::future_status::timeout);
  std::thread([&] {
    std::this_thread::sleep_for(20ms);
    late.set_exception(std::make_exception_ptr(7));
  }).detach();
  printf(" %d", answer.wait_for(60s) == std::future_status::ready);
  try {
    answer.get();
  } catch (int n) {
    printf(" %d\n", n);
  }
  std::thread([] { std::this_thread::sleep_for(1h); }).detach(); // It does not delay the end.
}
