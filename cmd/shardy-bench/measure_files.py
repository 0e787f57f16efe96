"""Makes thumbnails of 2,000 images with labels, and compares the bytes in all tasks with the size of those files.

It needs Pillow and the client. SHARDY_ADDRESS names a deployment that runs nothing else.
"""

import os
import random
import tempfile
import time
from pathlib import Path

import shardy
from PIL import Image

REPLICAS = 2


def make_thumbnail(path: Path) -> str:
    with Image.open(path) as image:
        image.thumbnail((32, 32))
        image.save(Path("thumbnails", path.name))
    return path.with_suffix(".txt").read_text()


def task_bytes(client: shardy.Client, since_us: int) -> int:
    """Count a job's input for each attempt, and each shared blob beyond the runtime's for each replica."""
    call = client._channel.call
    runtime = call("RuntimeService/ResolveRuntime", {"name": "python"})["template"]["shared"]
    inputs = 0
    shared: dict[str, int] = {}
    token = ""
    while True:
        page = call("JobService/ListJobs", {"pageSize": 500, "pageToken": token})
        for row in page["jobs"]:
            if int(row["submittedUs"]) >= since_us:
                spec = call("JobService/GetJob", {"id": row["id"]})["job"]["spec"]
                inputs += int(spec["input"]["size"]) * row.get("attempts", 0)
                shared |= {ref["sha256"]: int(ref["size"]) for ref in spec["shared"] if ref not in runtime}
        if not (token := page.get("nextPageToken", "")):
            return inputs + REPLICAS * sum(shared.values())


def main() -> None:
    os.mkdir("photos")
    os.mkdir("thumbnails")
    paths = [Path(f"photos/{n}.jpg") for n in range(2000)]
    for path in paths:
        Image.frombytes("RGB", (256, 192), random.randbytes(256 * 192 * 3)).save(path)
        path.with_suffix(".txt").write_text(path.name)
    size = sum(path.stat().st_size for path in Path("photos").iterdir())
    begin = time.time()
    with shardy.Client() as client:
        with shardy.Executor(client, inputs=["photos"], outputs=["thumbnails"]) as pool:
            if sorted(pool.map(make_thumbnail, paths)) != sorted(os.listdir("thumbnails")):
                raise SystemExit("the labels do not match the thumbnails")
        print(f"{size / 1e6:.0f} MB in {time.time() - begin:.0f} s; {pool.statement}")
        print(f"{task_bytes(client, int(begin * 1e6)) / size / REPLICAS:.3f} times the files' size for each replica")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        main()
