// epidemic RATE SEED [PEOPLE] simulates an outbreak, event by event. Each ill person infects RATE others a day, if they
// are susceptible, and recovers after ten days on average.
#include <algorithm>
#include <cmath>
#include <iostream>
#include <random>
#include <string>

int main(int argc, char **argv) {
  if (argc < 3 || std::stod(argv[1]) < 0) {
    std::cerr << "usage: epidemic RATE SEED [PEOPLE], with a rate that is not negative\n";
    return 2;
  }
  const double rate = std::stod(argv[1]), recovery = 0.1;
  const int people = argc > 3 ? std::stoi(argv[3]) : 10000;
  std::mt19937 generator(std::stoul(argv[2]));
  auto uniform = [&] { return (generator() + 0.5) / 4294967296.0; };

  int ill = 10, susceptible = people - ill, peak = ill;
  double days = 0;
  while (ill > 0) {
    double infections = rate * ill * susceptible / people, events = infections + recovery * ill;
    days -= std::log(uniform()) / events;
    if (uniform() * events < infections) {
      susceptible--;
      peak = std::max(peak, ++ill);
    } else {
      ill--;
    }
  }
  if (peak < 20) std::cerr << "no outbreak\n";
  std::cout << "cases,peak,days\n" << people - susceptible << ',' << peak << ',' << int(days) << '\n';
}
