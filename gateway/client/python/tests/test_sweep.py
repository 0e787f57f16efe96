"""Tests parameter sweeps, and the formats that they share with the Go client."""

import json
import unittest
from pathlib import Path

import shardy
from shardy._pipelines import _inputs, _sweep

from . import deployment
from .program import echo

ROOT = Path(__file__).parents[4]


class FormatTest(unittest.TestCase):
    def test_headers(self) -> None:
        for v in json.loads((ROOT / "actors/workload/wasm/framing/testdata/vectors.json").read_bytes()):
            files = {f["path"]: f["text"].encode() for f in v["files"]}
            chunk = shardy.Chunk(v["input"].encode(), env=dict(e.split("=", 1) for e in v["env"]), args=v["args"], files=files)
            self.assertEqual(list(_inputs.chunks_of([chunk], True, str)), [shardy.Chunk(v["chunk"].encode())])

    def test_templates(self) -> None:
        values = {"rate": "0.10", "T (K)": "{rate}"}
        for v in json.loads((ROOT / "gateway/client/submit/sweep/testdata/templates.json").read_bytes()):
            if v["text"] is None:
                self.assertRaisesRegex(ValueError, "unknown placeholder", _sweep.fill, v["template"], values)
            else:
                self.assertEqual(_sweep.fill(v["template"], values), v["text"])

    def test_mistakes_are_refused(self) -> None:
        self.assertRaisesRegex(ValueError, "too many", _sweep.rows_of, {"a": range(10**30)})
        self.assertRaisesRegex(ValueError, "combinations", _sweep.rows_of, {"a": range(10**4), "b": range(10**4)})
        self.assertRaisesRegex(TypeError, "list", _sweep.rows_of, {"a": "1,2"})
        self.assertRaisesRegex(ValueError, "rename", _sweep.rows_of, [{"status": 1}])
        self.assertRaisesRegex(ValueError, "same limit", shardy.Options, fuel=1, time_limit=1)


class SweepTest(unittest.TestCase):
    def setUp(self) -> None:
        self.client = deployment.with_liar().client()

    def test_product_is_in_order(self) -> None:
        rows = self.client.sweep(echo(), {"s": range(2), "r": [0.5, "a b"]}, ["-{r}"], env={"E": "{s}"}, stdin="<{s}>")
        output = "program\0-{r}\0SHARDY_PARAM_r={r}\0SHARDY_PARAM_s={s}\0E={s}\0<{s}>"
        self.assertEqual(rows, [{"s": s, "r": r, "status": "ok", "output": output.format(r=r, s=s)} for s in range(2) for r in (0.5, "a b")])

    def test_only_a_path_is_sent(self) -> None:
        mesh = deployment.directory() / "mesh.txt"
        mesh.write_text("vertices")
        sent, named = self.client.sweep(echo(), {"mesh": [mesh, str(mesh)]}, stdin="@{mesh}", max_failures=1)
        self.assertEqual(sent["output"], "program\0SHARDY_PARAM_mesh=task-files/mesh/mesh.txt\0vertices")
        self.assertNotIn("vertices", str(named))

    def test_failure_keeps_its_row(self) -> None:
        rows = self.client.sweep(echo(), [{"x": "!"}, {"x": "fine"}], stdin="{x}", max_failures=1)
        self.assertEqual([row["status"] for row in rows], ["failed: exit status 3", "ok"])
        with self.assertRaisesRegex(shardy.PipelineError, r"x=7 \(chunk 0\) failed: out of fuel at the limit of 10\b"):
            self.client.sweep(echo(), {"x": [7]}, options=shardy.Options(time_limit=1e-9))

    def test_standard_error_is_kept(self) -> None:
        program = self.client.admit(echo(), chunk_env=True, keep_stderr=True, output_files=True, ok_statuses=[3])
        (row,) = self.client.sweep(program, {"x": [1]}, stdin="!not converged", templates={"config": "{x}"})
        self.assertEqual((row["status"], row["stderr"], row["files"]), ("ok", "!not converged", {}))
