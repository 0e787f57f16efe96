// Threads that can run one after another give their native results.
#include <bits/stdc++.h>
using namespace std;

atomic<int> destroyed;
struct Counter {
  int value = 7;
  ~Counter() { destroyed++; }
};

int next_number() {
  thread_local Counter counter;
  return counter.value++;
}

void locals() {
  next_number();
  vector<int> seen(300);
  vector<thread> threads;
  for (int &slot : seen) threads.emplace_back([&slot] { slot = next_number(); });
  for (auto &t : threads) t.join();
  cout << accumulate(seen.begin(), seen.end(), 0) << ' ' << next_number() << ' ' << destroyed << '\n';
}

void consumer_starts_first() {
  promise<int> value;
  thread consumer([&] { cout << value.get_future().get() << '\n'; });
  thread producer([&] { value.set_value(42); });
  consumer.join();
  producer.join();
}

void exceptions() {
  try {
    async(launch::async, [] { throw runtime_error("from a thread"); }).get();
  } catch (const exception &e) {
    cout << e.what() << '\n';
    thread([] { cout << !current_exception() << '\n'; }).join();
  }
}

int main() {
  locals();
  consumer_starts_first();
  exceptions();
  filesystem::create_directories("a/b");
  ofstream("a/b/c") << 1.25L;
  cout << ifstream("a/b/c").rdbuf() << filesystem::file_size("a/b/c") << '\n';
}
