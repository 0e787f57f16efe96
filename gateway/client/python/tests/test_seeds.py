"""Tests the seeds of calls. Jobs run natively."""

import random
import unittest

from . import native


class SeedTest(unittest.TestCase):
    def test_call_does_not_draw_the_numbers_of_a_generator_that_is_seeded_with_its_index(self) -> None:
        draws, _ = native.run_batch(lambda index: (random.random(), random.Random(index).random()), range(3))
        self.assertEqual(len({number for pair in draws for number in pair}), 6)
