// node infer.mjs FOLDER: runs every NAME.wasm, a program of WASI, over NAME.in in V8 and writes NAME.out.
import { readdirSync, readFileSync, writeFileSync } from "node:fs";

function run(program, input) {
  const out = [];
  let memory, at = 0;
  const list = (p) => {
    const d = new DataView(memory.buffer);
    return [d.getUint32(p, true), d.getUint32(p + 4, true)];
  };
  const done = (p, n) => (new DataView(memory.buffer).setUint32(p, n, true), 0);
  const wasi_snapshot_preview1 = {
    fd_read(_file, p, _n, read) {
      const [to, size] = list(p), part = input.subarray(at, at + size);
      new Uint8Array(memory.buffer).set(part, to);
      at += part.length;
      return done(read, part.length);
    },
    fd_write(_file, p, _n, written) {
      const [from, size] = list(p);
      out.push(Buffer.from(new Uint8Array(memory.buffer).slice(from, from + size)));
      return done(written, size);
    },
  };
  wasi_snapshot_preview1.path_open = () => 44; // there are no files
  wasi_snapshot_preview1.proc_exit = (status) => {
    throw new Error(`exit status ${status}`);
  };
  const { exports } = new WebAssembly.Instance(new WebAssembly.Module(program), { wasi_snapshot_preview1 });
  memory = exports.memory;
  exports._start();
  return Buffer.concat(out);
}

const folder = process.argv[2];
for (const file of readdirSync(folder).filter((f) => f.endsWith(".wasm"))) {
  const name = `${folder}/${file.slice(0, -5)}`;
  try {
    writeFileSync(`${name}.out`, run(readFileSync(`${name}.wasm`), readFileSync(`${name}.in`)));
  } catch (e) {
    writeFileSync(`${name}.err`, String(e));
  }
}
