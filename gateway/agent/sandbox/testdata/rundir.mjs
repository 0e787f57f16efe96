// Usage: node rundir.mjs DIR. Runs every metered module NAME.wasm in DIR on the input NAME.in in
// V8, and prints the name, the SHA-256 of the output and the fuel used.
import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";

const dir = process.argv[2], limit = 1_000_000n;
for (const file of readdirSync(dir).filter((f) => f.endsWith(".wasm"))) {
  const name = file.slice(0, -5), input = readFileSync(`${dir}/${name}.in`);
  const module = new WebAssembly.Module(readFileSync(`${dir}/${file}`));
  const { memory, shardy_alloc, shardy_run, __shardy_fuel } = new WebAssembly.Instance(module, {}).exports;
  __shardy_fuel.value = limit;
  const at = shardy_alloc(input.length);
  new Uint8Array(memory.buffer).set(input, at);
  const result = BigInt.asUintN(64, shardy_run(at, input.length));
  const output = new Uint8Array(memory.buffer, Number(result >> 32n), Number(result & 0xffffffffn));
  console.log(name, createHash("sha256").update(output).digest("hex"), String(limit - __shardy_fuel.value));
}
